package driver

import (
	"errors"
	"fmt"
	"slices"

	"github.com/docker/go-plugins-helpers/network"
	enginenetwork "github.com/moby/moby/api/types/network"
	"github.com/vishvananda/netlink"
)

// Adopt stores a network that the engine has with this driver, unless it is known. The engine announces a network
// only when it creates it, so it cannot be used after the state directory was lost.
func (d *Driver) Adopt(has enginenetwork.Network) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || d.networks[has.ID] != nil {
		return nil
	}
	n, err := networkOf(creationOf(has))
	if err != nil {
		return err
	}
	if slices.ContainsFunc(d.all(), func(other *Network) bool { return other.VNI == n.VNI && other.ID != n.ID }) {
		return fmt.Errorf("its VXLAN ID %d belongs to another network now", n.VNI)
	}
	d.networks[n.Engine] = n
	return errors.Join(d.saveNetworks(), d.build(n))
}

// creationOf returns the request with which the engine has created a network.
func creationOf(has enginenetwork.Network) *network.CreateNetworkRequest {
	options := map[string]any{}
	for key, value := range has.Options {
		options[key] = value
	}
	r := &network.CreateNetworkRequest{NetworkID: has.ID, Options: map[string]any{genericOptions: options}}
	for _, c := range has.IPAM.Config {
		data := &network.IPAMData{Pool: c.Subnet.String()}
		if c.Gateway.IsValid() {
			data.Gateway = fmt.Sprintf("%s/%d", c.Gateway, c.Subnet.Bits())
		}
		r.IPv4Data = append(r.IPv4Data, data) // networkOf treats both families alike
	}
	return r
}

// Disconnect removes the links to other nodes that an earlier process has left, and its bridges without containers.
// It must be called before SetTunnels.
func (d *Driver) Disconnect() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	inner := d.kernel.inner
	if inner == nil {
		return nil
	}
	errs := []error{d.kernel.leaveHost()}
	all, err := list(inner.LinkList)
	if err != nil {
		return err
	}
	hasPorts := map[int]bool{}
	for _, link := range all {
		if _, ok := link.(*netlink.Veth); ok {
			hasPorts[link.Attrs().MasterIndex] = true
		}
	}
	for _, link := range all {
		_, isTunnel := link.(*netlink.Vxlan)
		_, isBridge := link.(*netlink.Bridge)
		if isTunnel || (isBridge && !hasPorts[link.Attrs().Index]) {
			errs = append(errs, inner.LinkDel(link))
		}
	}
	return errors.Join(errs...)
}
