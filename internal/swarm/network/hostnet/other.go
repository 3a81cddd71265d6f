//go:build !linux

package hostnet

import "net/netip"

// Subnets returns no subnets: the swarm's networks need Linux.
func Subnets() ([]netip.Prefix, error) { return summarize(nil, coarseBits), nil }

// ExactSubnets returns no subnets, like Subnets.
func ExactSubnets() ([]netip.Prefix, error) { return summarize(nil, exactBits), nil }
