package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/go-plugins-helpers/ipam"
)

// The engine requests a gateway's address with this option.
const (
	addressKind = "RequestAddressType"
	gatewayKind = "com.docker.network.gateway"
)

func (d *Driver) addressRoutes(mux *http.ServeMux) {
	handle(d, mux, "/IpamDriver.GetCapabilities", func(context.Context, *empty) (any, error) {
		return ipam.CapabilitiesResponse{}, nil
	})
	handle(d, mux, "/IpamDriver.GetDefaultAddressSpaces", func(context.Context, *empty) (any, error) {
		return ipam.AddressSpacesResponse{LocalDefaultAddressSpace: "skep", GlobalDefaultAddressSpace: "skep"}, nil
	})
	handle(d, mux, "/IpamDriver.RequestPool", requestPool)
	handle(d, mux, "/IpamDriver.ReleasePool", func(context.Context, *ipam.ReleasePoolRequest) (any, error) { return empty{}, nil })
	handle(d, mux, "/IpamDriver.RequestAddress", d.requestAddress)
	handle(d, mux, "/IpamDriver.ReleaseAddress", d.releaseAddress)
}

// requestPool returns a pool ID made of the network's ID and the subnet.
func requestPool(_ context.Context, r *ipam.RequestPoolRequest) (any, error) {
	subnet, err := netip.ParsePrefix(r.Pool)
	if err != nil || r.Options[OptionNetwork] == "" {
		return nil, errors.New(`addresses of this driver belong to a swarm: create its networks on a manager with "docker network create --driver overlay"`)
	}
	return ipam.RequestPoolResponse{PoolID: r.Options[OptionNetwork] + " " + subnet.String(), Pool: subnet.String()}, nil
}

func parsePool(id string) (network string, subnet netip.Prefix, err error) {
	network, text, _ := strings.Cut(id, " ")
	if subnet, err = netip.ParsePrefix(text); err != nil {
		err = fmt.Errorf("%q is no pool of this driver", id)
	}
	return network, subnet, err
}

func (d *Driver) requestAddress(ctx context.Context, r *ipam.RequestAddressRequest) (any, error) {
	in, subnet, err := parsePool(r.PoolID)
	if err != nil {
		return nil, err
	}
	var wish netip.Addr
	if r.Address != "" {
		if wish, err = netip.ParseAddr(r.Address); err != nil {
			return nil, fmt.Errorf("address: %w", err)
		}
	}
	if wish.IsValid() && r.Options[addressKind] != gatewayKind {
		d.mu.Lock()
		err := d.checkUnused(&Endpoint{Network: in, Addresses: []netip.Addr{wish}})
		d.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
	addr := wish
	if r.Options[addressKind] != gatewayKind && !(wish.IsValid() && d.cfg.Addresses.Known(in, wish)) {
		if addr, err = d.take(ctx, in, subnet, wish); err != nil {
			return nil, err
		}
	}
	if !addr.IsValid() {
		addr = subnet.Masked().Addr().Next()
	}
	bits := cmp.Or(d.subnetWith(in, addr), subnet).Bits()
	return ipam.RequestAddressResponse{Address: netip.PrefixFrom(addr, bits).String()}, nil
}

// subnetWith returns the subnet of a network that contains an address, or the zero Prefix. The engine asks only for
// addresses of the first subnet, and accepts those of the others.
func (d *Driver) subnetWith(in string, addr netip.Addr) netip.Prefix {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.networks {
		for _, s := range n.Subnets {
			if n.ID == in && s.Prefix.Contains(addr) {
				return s.Prefix
			}
		}
	}
	return netip.Prefix{}
}

// checkUnused returns an error if another running container on this node has an address of e. d.mu is held.
func (d *Driver) checkUnused(e *Endpoint) error {
	for _, other := range d.endpoints {
		if other == e || other.Network != e.Network {
			continue
		}
		for _, addr := range e.Addresses {
			if slices.Contains(other.Addresses, addr) && d.kernel.hasInterface(other) {
				return fmt.Errorf("address %s is in use by another container on this node", addr)
			}
		}
	}
	return nil
}

// take allocates an address for a container that is not a task's. In a network of both
// families, an IPv6 address is allocated together with the IPv4 one, and the engine requests
// it next.
func (d *Driver) take(ctx context.Context, in string, subnet netip.Prefix, wish netip.Addr) (netip.Addr, error) {
	if subnet.Addr().Is6() {
		return d.takeIPv6(ctx, in, subnet, wish)
	}
	if !d.paired(in) {
		found, _, err := d.allocate(ctx, in, subnet, wish)
		return found, err
	}
	p, err := d.beginPair(ctx, in)
	if err != nil {
		return netip.Addr{}, err
	}
	found, second, err := d.allocate(ctx, in, subnet, wish)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil || !second.IsValid() {
		d.endPair(in, p)
		return found, err
	}
	d.keepSecond(in, p, found, second)
	return found, nil
}

// takeIPv6 returns the IPv6 address of the container that has just got its IPv4 address. Both
// must be in one attachment: other nodes derive the MAC address from its IPv4 address.
func (d *Driver) takeIPv6(ctx context.Context, in string, subnet netip.Prefix, wish netip.Addr) (netip.Addr, error) {
	first, second := d.finishPair(in)
	switch {
	case !second.IsValid():
		found, _, err := d.allocate(ctx, in, subnet, wish)
		return found, err
	case !wish.IsValid() || wish == second:
		return second, nil
	}
	return wish, d.cfg.Addresses.Replace(ctx, in, first, wish)
}

// allocate requests an address of a subnet's family from the swarm, and also returns the IPv6 address
// that was allocated with it.
func (d *Driver) allocate(ctx context.Context, in string, subnet netip.Prefix, wish netip.Addr) (found, second netip.Addr, err error) {
	given, err := d.cfg.Addresses.Take(ctx, in, wish)
	if err != nil {
		return found, second, err
	}
	for _, a := range given {
		switch {
		case subnet.Contains(a), a.Is6() == subnet.Addr().Is6() && d.subnetWith(in, a).IsValid():
			found = a
		case a.Is6():
			second = a
		}
	}
	if !found.IsValid() {
		for _, a := range given {
			d.cfg.Addresses.Free(in, a)
		}
		return found, netip.Addr{}, fmt.Errorf("the swarm has allocated no address in %s", subnet)
	}
	return found, second, nil
}

func (d *Driver) releaseAddress(_ context.Context, r *ipam.ReleaseAddressRequest) (any, error) {
	in, _, err := parsePool(r.PoolID)
	if err != nil {
		return nil, err
	}
	addr, err := netip.ParseAddr(r.Address)
	if err != nil {
		return nil, fmt.Errorf("address: %w", err)
	}
	d.mu.Lock()
	if p := d.pairs[in]; p != nil && p.first == addr {
		d.endPair(in, p) // the engine has given up before it requested the second address
	}
	d.mu.Unlock()
	d.cfg.Addresses.Free(in, addr)
	return empty{}, nil
}
