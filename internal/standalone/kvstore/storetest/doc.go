//go:build linux

// Package storetest starts real stores for tests; it can kill, suspend and wipe them, and cut their
// network. It knows how to start the programs, and nothing about skep's data in them.
//
// The programs listen only on the loopback interface, and end with the test, or at the latest with
// the test process.
package storetest
