// Package election elects the primary among several managers with a lock in a key-value store, and
// reports its address to the others.
//
// [Election.IsPrimary] is true only while the lock is certainly held, and [Election.TermContext] is
// cancelled when it may be lost. The package does none of the primary's work. Package replica passes
// the election to the components that do, and to package leaderproxy, which forwards requests to the primary.
package election
