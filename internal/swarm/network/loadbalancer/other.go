//go:build !linux

package loadbalancer

import (
	"errors"
	"net/netip"

	"github.com/vishvananda/netns"
)

// Balancer exists on Linux only.
type Balancer struct{}

// PortForwarder exists on Linux only.
type PortForwarder struct{}

func notHere() error { return errors.New("skep balances load in the kernel only on Linux") }

// OpenBalancer fails.
func OpenBalancer(netns.NsHandle) (*Balancer, error) { return nil, notHere() }

// Set fails.
func (b *Balancer) Set(map[netip.Addr]Backends) error { return notHere() }

// Change fails.
func (b *Balancer) Change(map[netip.Addr]Backends, []netip.Addr) error { return notHere() }

// RedirectDNS fails.
func (b *Balancer) RedirectDNS(uint16) error { return notHere() }

// Masquerade fails.
func (b *Balancer) Masquerade(map[netip.Prefix]netip.Prefix) error { return notHere() }

// Close fails.
func (b *Balancer) Close() error { return notHere() }

// OpenPortForwarder fails.
func OpenPortForwarder(netns.NsHandle, ForwarderConfig) (*PortForwarder, error) {
	return nil, notHere()
}

// Set fails.
func (g *PortForwarder) Set(map[Port]PortTargets) error { return notHere() }

// Close fails.
func (g *PortForwarder) Close() error { return notHere() }

// Remove fails.
func (g *PortForwarder) Remove() error { return notHere() }
