package swarmengine

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
)

// directory maps the nodes of the swarm to their engines, as far as a manager can reach
// them.
type directory struct {
	mu        sync.Mutex
	byAddress map[string]*engineEntry // guarded by mu, as are all below
	addresses map[string]string       // by node ID
	missing   []string                // warnings for `docker info`: which engines are unreachable, and why
}

type engineEntry struct {
	state.NodeAttributes
	held any // the source of NodeAttributes.Reserved, to detect changes
}

// update replaces the directory by the given nodes. It returns the addresses of all engines,
// whether that set differs from the previous one, and the addresses of engines whose attributes
// have changed.
func (d *directory) update(all []node.Machine) (addresses []string, others bool, changed []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.byAddress
	d.byAddress, d.addresses, d.missing = make(map[string]*engineEntry, len(all)), make(map[string]string, len(all)), nil
	for i := range all {
		m := &all[i]
		if isNodeID(all, m.Name) {
			renamed := *m
			renamed.Name = m.ID // users name nodes by hostname or ID, so it would stand for the other node, too
			m = &renamed
		}
		address, err := addressOf(m)
		if err == nil && d.byAddress[address] != nil {
			err = fmt.Errorf("its engine's address %s is that of node %s, too", address, d.byAddress[address].ID)
		}
		if err != nil {
			d.missing = append(d.missing, fmt.Sprintf("The containers of node %s are not shown: %v", m.Name, err))
			continue
		}
		now := newEngineEntry(m, before[address])
		if before[address] != nil && before[address] != now {
			changed = append(changed, address)
		}
		d.byAddress[address], d.addresses[m.ID] = now, address
	}
	addresses = slices.Sorted(maps.Keys(d.byAddress))
	return addresses, before == nil || !slices.Equal(addresses, slices.Sorted(maps.Keys(before))), changed
}

// isNodeID reports whether one of the nodes, which are sorted by ID, has this ID.
func isNodeID(all []node.Machine, id string) bool {
	_, found := slices.BinarySearchFunc(all, id, func(m node.Machine, id string) int { return strings.Compare(m.ID, id) })
	return found
}

// addressOf returns the address of a node's engine, or an error that says why managers cannot
// reach it.
func addressOf(m *node.Machine) (string, error) {
	switch label := m.Labels[skeplabel.Engine]; {
	case m.Skep && m.EngineAPI == node.NoEngineAccess:
		return "", fmt.Errorf("it does not allow managers to use its engine; start its skep daemon with --engine-api full")
	case m.Skep:
		return engine.Address{Network: engine.NodeNetwork, Target: m.ID}.String(), nil
	case label == "":
		return "", fmt.Errorf("its engine runs without skep; if the engine listens on a port, set its address with docker node update --label-add %s=tcp://HOST:PORT %s", skeplabel.Engine, m.Name)
	default:
		address, err := skeplabel.ParseEngine(label)
		if err != nil {
			return "", fmt.Errorf("its label %s: %w", skeplabel.Engine, err)
		}
		return address.String(), nil
	}
}

// pluginKinds has the kinds of plugins that containers can ask for, by their types in a node's description.
var pluginKinds = map[string]state.PluginKind{"Volume": state.VolumePlugin, "Log": state.LogPlugin}

// newEngineEntry returns the entry of a node. It returns before itself if nothing has changed,
// so that callers can compare pointers.
func newEngineEntry(m *node.Machine, before *engineEntry) *engineEntry {
	readOnly := m.Skep && m.EngineAPI != node.FullEngineAccess
	now := &engineEntry{held: m.Reserved, NodeAttributes: state.NodeAttributes{
		ID: m.ID, Name: m.Name, IP: m.Addr, Labels: m.Labels, ReadOnly: readOnly, Unschedulable: readOnly || !m.Active,
		Down: m.Down, Multiplexes: m.Multiplexes,
	}}
	for _, r := range m.Generic {
		if gpu := r.GetNamedResourceSpec(); runoptions.IsGPU(gpu.GetKind()) {
			now.GPUs = append(now.GPUs, state.GPU{Kind: gpu.GetKind(), Name: gpu.GetValue()})
		}
	}
	for _, p := range m.Plugins {
		if kind, ok := pluginKinds[p.GetType()]; ok {
			now.Plugins = append(now.Plugins, state.Plugin{Kind: kind, Name: p.GetName()})
		}
	}
	if before != nil && before.held == now.held {
		now.Reserved = before.Reserved
		sameNode := before.ID == now.ID && before.Name == now.Name && before.IP == now.IP
		sameAccess := before.Unschedulable == now.Unschedulable && before.ReadOnly == now.ReadOnly &&
			before.Down == now.Down && before.Multiplexes == now.Multiplexes
		sameEquipment := slices.Equal(before.GPUs, now.GPUs) && slices.Equal(before.Plugins, now.Plugins)
		if sameNode && sameAccess && sameEquipment && maps.Equal(before.Labels, now.Labels) {
			return before
		}
		return now
	}
	if m.Reserved != nil {
		now.Reserved = &state.Resources{CPU: m.Reserved.CPU, Memory: m.Reserved.Memory}
		for _, p := range m.Reserved.Ports {
			number := uint16(p.GetPublishedPort())
			now.Reserved.Ports = append(now.Reserved.Ports, placement.Port{First: number, Last: number, Protocol: protocolOf(p)})
		}
	}
	return now
}

func protocolOf(p *swarmv1.PortConfig) string { return strings.ToLower(p.GetProtocol().String()) }

// attributes returns the attributes of the engine at an address, or nil if it is unknown.
func (d *directory) attributes(address string) *state.NodeAttributes {
	d.mu.Lock()
	defer d.mu.Unlock()
	if found := d.byAddress[address]; found != nil {
		return &found.NodeAttributes
	}
	return nil
}

// addressOfNode returns the address of a node's engine.
func (d *directory) addressOfNode(nodeID string) (string, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	address, ok := d.addresses[nodeID]
	return address, ok
}

// nodeIDByName returns the ID of the node with this name or ID.
func (d *directory) nodeIDByName(name string) (nodeID string, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, found := range d.byAddress {
		if found.ID == name || found.Name == name {
			return found.ID, true
		}
	}
	return "", false
}

// nodeIDs returns the node IDs of all engines by address.
func (d *directory) nodeIDs() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	ids := make(map[string]string, len(d.byAddress))
	for address, found := range d.byAddress {
		ids[address] = found.ID
	}
	return ids
}

func (d *directory) warnings() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.missing
}
