// Package failover decides which data is served under a lease, and whether a standby may become the current data. The
// package is PURE. docs/design/failover.md has the rules and their argument.
package failover
