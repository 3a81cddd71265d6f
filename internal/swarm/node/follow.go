package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// addressInterval is how often the node's addresses are compared with the machine's.
const addressInterval = time.Second

// hosts returns the distinct IP addresses in the settings.
func (s *settings) hosts() []string {
	all := []string{hostOf(s.Listen), hostOf(s.Advertise), s.DataPath, s.Local}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), isUnspecified)
}

// replaceHost replaces an IP address wherever the settings have it.
func (s *settings) replaceHost(old, next string) {
	for _, addr := range []*string{&s.Listen, &s.Advertise} {
		if host, port, err := net.SplitHostPort(*addr); err == nil && host == old {
			*addr = net.JoinHostPort(next, port)
		}
	}
	for _, host := range []*string{&s.DataPath, &s.Local} {
		if *host == old {
			*host = next
		}
	}
}

// follow replaces each address that has left its interface by its successor there, and returns those
// that have none. An address that never was on an interface is that of a NAT router, and stays. likely
// decides between several successors. The interfaces of the addresses in flags are remembered, because
// the next start applies those again.
func (s *settings) follow(machine []iface, likely, flags []string) (missing []string) {
	known := s.Interfaces
	for _, host := range s.hosts() {
		detected := s.Follows && host == hostOf(s.Advertise) || isUnspecified(hostOf(s.Advertise)) && host == s.Local
		if interfaceOf(host, machine) != "" || known[host] == "" && !detected {
			continue
		}
		next := successor(host, known[host], machine, likely)
		if next == "" {
			missing = append(missing, host)
			continue
		}
		s.replaceHost(host, next)
	}
	s.record(machine, flags)
	return missing
}

// record notes the interfaces of the addresses in the settings, and of others.
func (s *settings) record(machine []iface, others []string) {
	known := s.Interfaces
	s.Interfaces = nil // other copies of the settings share the map
	for _, host := range append(s.hosts(), others...) {
		name := interfaceOf(host, machine)
		if name == "" {
			name = known[host]
		}
		if name == "" {
			continue
		}
		if s.Interfaces == nil {
			s.Interfaces = map[string]string{}
		}
		s.Interfaces[host] = name
	}
}

// interfaceOf returns the name of the interface that has an address, or "".
func interfaceOf(host string, machine []iface) string {
	ip, _ := netip.ParseAddr(host) // no interface has the zero address
	for _, i := range machine {
		if slices.Contains(i.addrs, ip) {
			return i.name
		}
	}
	return ""
}

// successor returns the address of the same family that has replaced host on the named interface, or on
// any if name is empty. It returns "" if there is none, or no way to choose.
func successor(host, name string, machine []iface, likely []string) string {
	old, _ := netip.ParseAddr(host)
	var candidates []string
	for _, i := range machine {
		if i.name != name && (name != "" || engineInterfaces.MatchString(i.name)) {
			continue
		}
		family, v6 := usableAddresses(i.addrs, false)
		if old.Is6() {
			family = v6
		}
		for _, ip := range family {
			candidates = append(candidates, ip.String())
		}
	}
	if len(candidates) == 1 {
		return candidates[0]
	}
	for _, ip := range likely {
		if slices.Contains(candidates, ip) {
			return ip
		}
	}
	return ""
}

// followAddresses adapts now, which derives from the stored settings, to the machine's interfaces, and
// saves it if it differs. It returns the settings in effect.
func (n *Node) followAddresses(stored *settings, now settings) (*settings, error) {
	machine, err := n.ifaces()
	if err != nil {
		return stored, fmt.Errorf("list the network interfaces: %w", err)
	}
	likely := stored.hosts()
	managers, _ := n.folder.remotes() // only a hint
	for _, p := range managers {
		if _, err := netip.ParseAddrPort(p.GetAddr()); err == nil { // a name could take long to resolve
			likely = append(likely, localAddressFor(p.GetAddr()))
		}
	}
	listen, _, _ := splitHostPort(n.cfg.Listen, DefaultPort)
	advertise, _, _ := splitHostPort(n.cfg.Advertise, DefaultPort)
	n.reportMissing(now.follow(machine, likely, []string{listen, advertise}))
	if before := hostOf(stored.Advertise); !isUnspecified(before) && before != hostOf(now.Advertise) {
		now.Moved = true
	}
	host, port, _ := net.SplitHostPort(now.Advertise)
	if isUnspecified(host) && now.Local != stored.Local && n.folder.hasManagerState() {
		// Without a host, the manager would go on announcing the address in the Raft log.
		now.Advertise, now.Follows, now.Moved = net.JoinHostPort(now.Local, port), true, true
	}
	if reflect.DeepEqual(&now, stored) {
		return stored, nil
	}
	if !slices.Equal(stored.hosts(), now.hosts()) {
		n.log.Info("address of this node has changed; using the new one", "before", stored.hosts(), "now", now.hosts())
	}
	return &now, n.folder.saveSettings(&now)
}

// forgetAbsentInterfaces lets a detected address move to another interface if its own is gone, for example renamed.
// This is for a start only: while skep runs, an interface that is down usually returns.
func (n *Node) forgetAbsentInterfaces(set *settings) {
	machine, err := n.ifaces()
	if err != nil {
		return // followAddresses reports it
	}
	set.Interfaces = maps.Clone(set.Interfaces)
	maps.DeleteFunc(set.Interfaces, func(host, name string) bool {
		present := slices.ContainsFunc(machine, func(i iface) bool { return i.name == name })
		return host == hostOf(set.Advertise) && !present
	})
}

// recordInterfaces notes the interfaces of new settings, since an address may change at any time.
func (n *Node) recordInterfaces(set *settings) {
	machine, _ := n.ifaces() // watchAddresses tries again
	set.record(machine, slices.Collect(maps.Keys(set.Interfaces)))
}

// reportMissing posts a finding for each address that the machine has lost.
func (n *Node) reportMissing(hosts []string) {
	var all []finding.Finding
	for _, host := range hosts {
		all = append(all, finding.Finding{
			Check: finding.Address,
			Cause: fmt.Sprintf("This machine no longer has the node's address %s, "+
				"and its interface has no single other one.", host),
			Remedy: "Give the interface an address, or restart skep with --advertise-addr.",
		})
	}
	n.cfg.Findings.Replace("addresses", all...)
}

// watchAddresses follows changes of the machine's addresses until ctx is done. It calls refresh when
// the node needs a new session to report them.
func (m *membership) watchAddresses(ctx context.Context, refresh func()) {
	defer m.node.reportMissing(nil)
	committed, source, settled := "", "", false
	for backoff.Sleep(ctx, addressInterval) == nil {
		if now := m.tunnelSource(); now != source { // behind NAT, it changes without the settings
			source = now
			m.node.changed.Notify()
		}
		if own := m.ownManager(); own != nil {
			// The leader takes the address of its own node from the Raft log.
			host := hostOf(own.Members()[m.identity.Subject().NodeID].GetAddr())
			if host != committed && m.currentSettings().Moved {
				refresh()
			}
			committed = host
		}
		before := m.currentSettings()
		if settled && hasAddresses(before) {
			continue
		}
		settled = m.updateAddresses()
		now := m.currentSettings()
		if slices.Equal(before.hosts(), now.hosts()) {
			continue
		}
		if hostOf(before.Listen) != hostOf(now.Listen) || hostOf(before.Advertise) != hostOf(now.Advertise) {
			m.addressChanged.Notify()
		}
		refresh()
		m.conns.closeIf(func(managerConn) bool { return true }) // their source address may be gone
	}
}

// hasAddresses reports whether the machine has all addresses of s that it had before. It is much cheaper
// than listing the interfaces of a machine with many containers.
func hasAddresses(s *settings) bool {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	for _, host := range s.hosts() {
		present := slices.ContainsFunc(all, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr().Unmap().String() == host
		})
		if present != (s.Interfaces[host] != "") {
			return false
		}
	}
	return true
}

// updateAddresses adapts the settings to the machine, and reports whether nothing is left to do.
func (m *membership) updateAddresses() (settled bool) {
	select {
	case m.node.operation <- struct{}{}:
		defer func() { <-m.node.operation }()
	default:
		return false // the operation may write the settings
	}
	m.savingAddresses.Lock()
	defer m.savingAddresses.Unlock()
	stored := m.currentSettings()
	now, err := m.node.followAddresses(stored, *stored)
	if err != nil {
		// With a full disk, the new address must be used nevertheless.
		m.log.Warn("cannot save this node's addresses; they will be detected again at the next start", "err", err)
	}
	if now != stored {
		m.setSettings(now)
	}
	return hasAddresses(now)
}

func (m *membership) currentSettings() *settings {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	return m.settings
}
