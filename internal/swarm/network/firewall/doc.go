// Package firewall keeps connections to published ports from being dropped on their way
// through the host.
//
// The port forwarder of package loadbalancer marks these connections. Engines drop what reaches their bridges
// from outside, in one of two ways:
//
//   - With iptables, the rules are in the chain FORWARD. [Admit] puts a rule before them that
//     accepts marked connections. It comes after the chain DOCKER-USER, so that what users
//     forbid stays forbidden: if the engine's jump to that chain is too late, a second rule
//     jumps there. An engine that starts puts its own rules first again, so [Watch] reports changes.
//   - With nftables, the rules are in a table of the engine, and only the engine can make an
//     exception: for packets with the mark of its option --bridge-accept-fwmark. [Refused]
//     reports whether it does so.
package firewall
