package network

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netns"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/netreport"
	"github.com/skep/skep/internal/swarm/network/loadbalancer"
	"github.com/skep/skep/internal/swarm/network/networkclient"
)

// snapshotTimeout limits the time in which a manager must send its whole state.
const snapshotTimeout = 10 * time.Second

// Examine compares this node's state with the manager's store and with the kernel, and probes
// its tunnels. With mend, it writes the kernel's configuration again where it differs.
func (p *DataPlane) Examine(ctx context.Context, mend bool) netreport.Report {
	p.mu.RLock()
	r := netreport.Report{Node: p.node, Tunnel: p.tunnel.String(), Heard: time.Since(p.lastMessage).Seconds()}
	never := p.lastMessage.IsZero()
	p.mu.RUnlock()
	if r.Node == "" {
		r.Problems = append(r.Problems, "this node is not part of a swarm")
		return r
	}
	if never {
		r.Heard = 0
		r.Problems = append(r.Problems, "no message from a manager since skep was started")
	}
	if mend {
		if err := p.encryption.repair(); err != nil {
			r.Problems = append(r.Problems, fmt.Sprintf("encrypted tunnels to other nodes: %v", err))
		}
	}
	store, err := p.fetchState(ctx)
	if err != nil {
		r.NotCompared = true
		r.Problems = append(r.Problems,
			fmt.Sprintf("cannot read the store of a manager, so the networks may be outdated: %v", err))
	}
	p.mu.RLock()
	rooms, containers := maps.Clone(p.networks), slices.Collect(maps.Values(p.containers))
	for _, id := range slices.Sorted(maps.Keys(rooms)) {
		n := netreport.Network{ID: id, Name: rooms[id].name, Members: len(rooms[id].members), Services: len(rooms[id].services), Nodes: len(rooms[id].hosts)}
		for _, c := range containers {
			if c.isIn(id) {
				n.Containers++
			}
		}
		if store != nil {
			n.Problems = rooms[id].compare(store[id])
		}
		r.Networks = append(r.Networks, n)
	}
	p.mu.RUnlock()
	for i := range r.Networks {
		n := &r.Networks[i]
		n.Problems = append(n.Problems, p.driver.Check(n.ID, mend)...)
	}
	if mend { // so that docker info loses the warnings about what is mended
		p.repairIngress()
		p.checkOverlaps()
	}
	if err := p.checkPortRules(ctx, mend); err != nil {
		r.Problems = append(r.Problems, fmt.Sprintf("published ports: %v", err))
	}
	r.Problems = append(r.Problems, p.pathProblems(ctx)...)
	for id := range store {
		if rooms[id] == nil {
			r.Problems = append(r.Problems, fmt.Sprintf("network %s is missing on this node", store[id].Settings.GetName()))
		}
	}
	for _, c := range containers {
		if wrong := p.checkContainer(c, mend); wrong != "" {
			r.Problems = append(r.Problems, fmt.Sprintf("container with network namespace %s: %s", c.sandbox, wrong))
		}
	}
	return r
}

func (p *DataPlane) fetchState(ctx context.Context) (networkclient.State, error) {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	p.mu.RLock()
	connect := p.connect
	p.mu.RUnlock()
	conn, done, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	s, err := networkclient.Fetch(ctx, conn)
	done(err == nil)
	return s, err
}

// compare returns how the view differs from the network in the store. n is nil if the store
// has no network for this node.
func (r *networkView) compare(n *networkclient.Network) (wrong []string) {
	if n == nil {
		return []string{"by the store, this node has no container in it any more"}
	}
	for _, kind := range []struct {
		name  string
		count int
	}{
		{"containers", countDifferences(r.members, n.Members, sameMember)},
		{"services", countDifferences(r.services, n.Services, func(a, b *skepv1.Balanced) bool { return proto.Equal(a, b) })},
		{"nodes", countDifferences(r.hosts, n.Hosts, func(a, b *skepv1.Host) bool { return proto.Equal(a, b) })},
	} {
		if kind.count > 0 {
			wrong = append(wrong, fmt.Sprintf("%d %s differ from the store", kind.count, kind.name))
		}
	}
	return wrong
}

// sameMember ignores the state of a task, which changes between two questions.
func sameMember(a, b *skepv1.Member) bool {
	b = proto.CloneOf(b)
	b.Starting, b.Closed, b.Lost, b.Silent = a.GetStarting(), a.GetClosed(), a.GetLost(), a.GetSilent()
	return proto.Equal(a, b)
}

func countDifferences[M any](has, want map[string]M, same func(a, b M) bool) int {
	count := 0
	for id, m := range want {
		if other, ok := has[id]; !ok || !same(m, other) {
			count++
		}
	}
	for id := range has {
		if _, ok := want[id]; !ok {
			count++
		}
	}
	return count
}

// checkContainer compares the backends in the kernel with the wanted ones, and returns the
// problem, or "". With mend, it writes them again.
func (p *DataPlane) checkContainer(c *container, mend bool) string {
	c.rulesMu.Lock()
	defer c.rulesMu.Unlock()
	if c.ctx.Err() != nil {
		return ""
	}
	if c.dnsPort == 0 {
		return "it has no DNS and load balancing for services yet; skep keeps trying"
	}
	ns, err := netns.GetFromPath(c.sandbox)
	if err != nil {
		return err.Error()
	}
	defer ns.Close()
	want, known := p.wantedBackends(c)
	if known && c.synced { // backends that wait for runGrowth are no fault
		c.synced = c.balancer.Set(want) == nil
	}
	has, err := loadbalancer.ReadVIPs(ns)
	if err != nil {
		return err.Error()
	}
	wrong := 0
	for vip, backends := range want {
		if !has[vip].Same(backends) {
			wrong++
		}
	}
	for vip := range has {
		if _, ok := want[vip]; !ok {
			wrong++
		}
	}
	if wrong == 0 {
		return ""
	}
	if mend {
		fresh, err := loadbalancer.OpenBalancer(ns)
		if err == nil {
			_ = c.balancer.Close()
			c.balancer = fresh
			err = fresh.RedirectDNS(c.dnsPort)
		}
		if err == nil {
			err = fresh.Set(want)
		}
		if err != nil {
			return err.Error()
		}
	}
	return fmt.Sprintf("%d services have wrong backends", wrong)
}

// wantedBackends returns the backends of all virtual IPs that a container can reach. known is
// false while one of its networks is unknown.
func (p *DataPlane) wantedBackends(c *container) (all map[netip.Addr]loadbalancer.Backends, known bool) {
	all, known = map[netip.Addr]loadbalancer.Backends{}, true
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, id := range c.networks {
		r := p.networks[id]
		if r == nil {
			known = false
			continue
		}
		maps.Copy(all, r.backends)
	}
	return all, known
}
