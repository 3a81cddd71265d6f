// Package service tests skep from an operator's point of view: real processes under systemd's own
// tools, signals, certificates that are renewed, and an authorization plugin based on Docker's
// plugin library. The engines are simulated; the clients are the stock docker CLI and plain
// connections.
//
// Everything listens on loopback or in temporary directories. Tests whose tools are missing (the
// docker CLI, systemd's tools) are skipped; with SKEP_TEST_STRICT=1 they fail.
//
// SKEP_BIN is the path of the skep to test; by default it is built.
package service
