package stack

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// IsPredefined reports whether each swarm has a network of this name. Services have no aliases there.
func IsPredefined(name string) bool { return name == "host" || name == "bridge" }

func (w *workload) attachments() (all []swarm.NetworkAttachmentConfig) {
	switch mode := w.NetworkMode; {
	case IsPredefined(mode):
		return []swarm.NetworkAttachmentConfig{{Target: mode}}
	case mode == "none":
		w.refuse("a task always has a network; use an internal one", "network_mode")
	case mode != "":
		w.refuse(otherContainer+"; use host, bridge, or the key networks", "network_mode")
	}
	for _, key := range slices.Sorted(maps.Keys(w.Networks)) {
		given := cmp.Or(w.Networks[key], &types.ServiceNetworkConfig{})
		attachment := swarm.NetworkAttachmentConfig{Target: w.addNetwork(key), DriverOpts: given.DriverOpts}
		if !IsPredefined(attachment.Target) {
			attachment.Aliases = w.aliases(given)
		}
		all = append(all, attachment)
	}
	return all
}

func (w *workload) aliases(given *types.ServiceNetworkConfig) []string {
	names := slices.Clone(given.Aliases)
	if given.UseServiceNameAlias == nil || *given.UseServiceNameAlias {
		names = append(names, w.Name)
	}
	if w.ContainerName != "" {
		names = append(names, w.ContainerName)
	}
	for _, other := range w.others {
		for _, link := range other.Links {
			if alias, ok := strings.CutPrefix(link, w.Name+":"); ok {
				names = append(names, alias)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// addNetwork adds one of the project's networks to the stack, and returns its name in the swarm.
func (t *translator) addNetwork(key string) string {
	given := t.project.Networks[key]
	if IsPredefined(given.Name) {
		return given.Name
	}
	n := Network{External: bool(given.External), CreateRequest: network.CreateRequest{
		Name: given.Name, Driver: given.Driver, Scope: "swarm", Options: given.DriverOpts, Labels: t.labels(given.Labels),
		Internal: given.Internal, Attachable: given.Attachable, EnableIPv6: given.EnableIPv6,
	}}
	if n.Driver == "bridge" && len(n.Options) > 0 {
		t.refuse("the network becomes an overlay, which has other options", "networks", key, "driver_opts")
	}
	if n.Driver == "" || n.Driver == "bridge" {
		n.Driver = "overlay"
	}
	if given.EnableIPv4 != nil && !*given.EnableIPv4 {
		t.refuse("networks of a swarm need IPv4", "networks", key, "enable_ipv4")
	}
	if ipam := given.Ipam; ipam.Driver != "" || len(ipam.Config)+len(ipam.Options) > 0 {
		n.IPAM = &network.IPAM{Driver: ipam.Driver, Options: ipam.Options}
		for _, pool := range ipam.Config {
			var c network.IPAMConfig // an empty text gives the zero value
			err := cmp.Or(c.Subnet.UnmarshalText([]byte(pool.Subnet)), c.IPRange.UnmarshalText([]byte(pool.IPRange)),
				c.Gateway.UnmarshalText([]byte(pool.Gateway)))
			if err != nil {
				t.refuse(err.Error(), "networks", key, "ipam")
			}
			n.IPAM.Config = append(n.IPAM.Config, c)
		}
	}
	t.networks[n.Name] = n
	return n.Name
}

// ports returns the published ports, and puts their addresses into the label skep.publish.
func (w *workload) ports() (ports []swarm.PortConfig) {
	addresses := map[swarm.PortConfig][]netip.Addr{}
	for _, p := range w.Ports {
		published, err := strconv.ParseUint(cmp.Or(p.Published, "0"), 10, 16)
		if err != nil {
			w.refuse(p.Published+" is not one port; name one, or none to get a free one", "ports", "published")
		}
		address, err := netip.ParseAddr(cmp.Or(strings.Trim(p.HostIP, "[]"), "0.0.0.0"))
		if err != nil {
			w.refuse(p.HostIP+" is no IP address", "ports", "host_ip")
		}
		port := swarm.PortConfig{
			Name: p.Name, Protocol: network.IPProtocol(strings.ToLower(p.Protocol)), TargetPort: p.Target,
			PublishedPort: uint32(published), PublishMode: swarm.PortConfigPublishMode(p.Mode),
		}
		if addresses[port] == nil {
			ports = append(ports, port)
		}
		addresses[port] = append(addresses[port], address)
	}
	for _, port := range ports {
		if slices.ContainsFunc(addresses[port], netip.Addr.IsUnspecified) {
			continue
		}
		w.needsSkep("ports", "host_ip")
		if port.PublishedPort == 0 {
			w.refuse("a port with an address needs a published port, as in 127.0.0.1:8080:80", "ports", "host_ip")
		}
		for _, address := range addresses[port] {
			entry := fmt.Sprintf("%s/%s", netip.AddrPortFrom(address, uint16(port.PublishedPort)), port.Protocol)
			w.addToLabel(skeplabel.Publish, ",", entry)
		}
	}
	return ports
}

// addExposedPorts makes the ports of expose show when a task is ready. Docker's swarm mode does not check ports.
func (w *workload) addExposedPorts() {
	if w.target.Skep && len(w.Expose) > 0 {
		w.addToLabel(skeplabel.Expose, ",", strings.Join(w.Expose, ","))
	}
}
