package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/network/dns"
	"github.com/skep/skep/internal/swarm/network/driver"
	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

// container is the state of a container that is attached to networks of the swarm.
type container struct {
	sandbox string
	// inherited is set if an earlier process has configured load balancing in the container's
	// namespace.
	inherited bool
	ctx       context.Context // canceled when the container has left all networks
	cancel    context.CancelFunc

	rulesMu  sync.Mutex             // held while its rules are set; locked before DataPlane.mu
	balancer *loadbalancer.Balancer // nil before the namespace exists, and after the container has left
	synced   bool                   // the kernel has the current backends of all services in its networks
	dnsPort  uint16                 // port of the DNS server in the container's namespace
	moving   int                    // number of its networks that reachEngines has set up

	// Guarded by DataPlane.mu.
	networks    []string
	addresses   map[string]netip.Addr // by network
	formerNames map[string]bool       // see visibleNetworks.former
}

func (c *container) isIn(network string) bool { return slices.Contains(c.networks, network) }

// onJoin sets up DNS and load balancing for a container. A new container has no namespace yet:
// the engine creates it, and starts the container only after that, which takes longer than
// this setup.
func (p *DataPlane) onJoin(is driver.Container) { p.attach(is, false) }

// attach is onJoin, also for containers that an earlier process has set up (inherited).
func (p *DataPlane) attach(is driver.Container, inherited bool) {
	p.mu.Lock()
	c := p.containers[is.Sandbox]
	fresh := c == nil
	if fresh {
		c = &container{sandbox: is.Sandbox, inherited: inherited, formerNames: map[string]bool{}}
		c.ctx, c.cancel = context.WithCancel(p.ctx)
		p.containers[is.Sandbox] = c
	}
	c.networks, c.addresses = networksOf(is), addressesOf(is)
	p.mu.Unlock()
	if !fresh {
		p.syncServices(c)
		return
	}
	p.background.Go(func() {
		ns, err := awaitNamespace(c.ctx, c.sandbox)
		if err == nil {
			err = p.setup(c, ns)
		}
		switch {
		case c.ctx.Err() != nil:
		case err != nil:
			p.reportOf(c, "dns", err, "cannot set up DNS and load balancing for a container")
		default:
			p.syncServices(c)
		}
	})
}

func (p *DataPlane) syncServices(c *container) { p.reportBackends(c, p.syncBackends(c)) }

const (
	namespacePoll    = time.Millisecond
	namespaceTimeout = 2 * time.Minute
)

// awaitNamespace blocks until the engine has created the container's network namespace, and
// opens it.
func awaitNamespace(ctx context.Context, path string) (netns.NsHandle, error) {
	ctx, cancel := context.WithTimeout(ctx, namespaceTimeout)
	defer cancel()
	look := time.NewTicker(namespacePoll)
	defer look.Stop()
	for {
		var fs unix.Statfs_t
		if err := unix.Statfs(path, &fs); err == nil && fs.Type == unix.NSFS_MAGIC {
			return netns.GetFromPath(path)
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return netns.None(), fmt.Errorf("the engine has not created network namespace %s: %w", path, ctx.Err())
		}
	}
}

func networksOf(is driver.Container) []string {
	var all []string
	for _, e := range is.Endpoints {
		all = append(all, e.Network)
	}
	return all
}

func addressesOf(is driver.Container) map[string]netip.Addr {
	all := map[string]netip.Addr{}
	for _, e := range is.Endpoints {
		if len(e.Addresses) > 0 {
			all[e.Network] = e.Addresses[0]
		}
	}
	return all
}

// onLeave removes DNS and load balancing from a container that is in none of the swarm's
// networks any more.
func (p *DataPlane) onLeave(is driver.Container) {
	p.mu.Lock()
	c := p.containers[is.Sandbox]
	if c == nil {
		p.mu.Unlock()
		return
	}
	if c.networks = networksOf(is); len(c.networks) == 0 {
		delete(p.containers, is.Sandbox)
	}
	over := len(c.networks) == 0
	p.mu.Unlock()
	if !over {
		p.syncServices(c)
		return
	}
	c.cancel()
	p.endFaultsOf(c)
	c.rulesMu.Lock()
	defer c.rulesMu.Unlock()
	if c.balancer != nil {
		// The container may keep running in other networks of the engine.
		_ = c.balancer.RedirectDNS(0)
		_ = c.balancer.Set(nil)
		_ = c.balancer.Close()
		c.balancer = nil
	}
}

// setup starts the DNS server and opens the load balancer in a container's namespace. It takes
// ownership of ns.
func (p *DataPlane) setup(c *container, ns netns.NsHandle) error {
	c.rulesMu.Lock()
	defer c.rulesMu.Unlock()
	keep := false
	defer func() {
		if !keep {
			_ = ns.Close()
		}
	}()
	if c.ctx.Err() != nil {
		return c.ctx.Err()
	}
	balancer, err := loadbalancer.OpenBalancer(ns)
	if err != nil {
		return err
	}
	c.balancer = balancer
	udp, tcp, err := listenDNS(ns)
	if err != nil {
		return wrap("start the DNS server", err)
	}
	c.dnsPort = uint16(udp.LocalAddr().(*net.UDPAddr).Port)
	if err := balancer.RedirectDNS(c.dnsPort); err != nil {
		udp.Close()
		tcp.Close()
		return err
	}
	keep = true
	p.background.Go(func() {
		defer ns.Close()
		client := dns.Client{
			Container: c.sandbox, UDP: udp, TCP: tcp, Names: containerNames{p, c},
			Forward: func(ctx context.Context, network string) (net.Conn, error) { return dialEngineDNS(ctx, ns, network) },
		}
		if err := p.dns.Serve(c.ctx, client); err != nil {
			p.reportOf(c, "dns", err, "the DNS server of a container has failed")
		}
	})
	return nil
}

// syncBackends writes the backends of all services in the container's networks to the kernel.
// Rules of an earlier process stay until all of these networks are known.
func (p *DataPlane) syncBackends(c *container) error {
	c.rulesMu.Lock()
	defer c.rulesMu.Unlock()
	all, known := p.wantedBackends(c)
	if c.balancer == nil || !known || c.inherited && !p.isSynced() {
		return nil
	}
	err := c.balancer.Set(all)
	if err == nil {
		err = p.reachEngines(c)
	}
	c.synced = err == nil
	return err
}

// reachEngines lets virtual IPs lead to tasks that are still on engines, while tasks move from there.
// c.rulesMu is held.
func (p *DataPlane) reachEngines(c *container) error {
	moving := map[netip.Prefix]netip.Prefix{}
	p.mu.RLock()
	for _, id := range c.networks {
		if r := p.networks[id]; r != nil && r.skep.IsValid() && r.engines.IsValid() {
			moving[r.skep] = r.engines
		}
	}
	p.mu.RUnlock()
	if len(moving) <= c.moving {
		return nil
	}
	if err := c.balancer.Masquerade(moving); err != nil {
		return err
	}
	c.moving = len(moving)
	return nil
}

func (p *DataPlane) isSynced() bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.synced
}

// applyChanges updates only the backends that have changed, which costs less than comparing
// all of them.
func (p *DataPlane) applyChanges(c *container, shifts map[string]backendChanges) error {
	c.rulesMu.Lock()
	if !c.synced {
		c.rulesMu.Unlock()
		return p.syncBackends(c)
	}
	defer c.rulesMu.Unlock()
	if c.balancer == nil {
		return nil
	}
	p.mu.RLock()
	networks := c.networks
	p.mu.RUnlock()
	for _, id := range networks {
		s := shifts[id]
		if len(s.set)+len(s.removed) == 0 {
			continue
		}
		if err := c.balancer.Change(s.set, s.removed); err != nil {
			c.synced = false
			return err
		}
	}
	return nil
}

// containerNames resolves the names that a container can see.
type containerNames struct {
	dataPlane *DataPlane
	container *container
}

// Find implements dns.Names. The name may be qualified with the name of its network.
func (k containerNames) Find(name string) (found []netip.Addr, is bool) {
	k.dataPlane.mu.RLock()
	defer k.dataPlane.mu.RUnlock()
	return k.networks().resolve(name)
}

// NameOf implements dns.Names.
func (k containerNames) NameOf(a netip.Addr) string {
	k.dataPlane.mu.RLock()
	defer k.dataPlane.mu.RUnlock()
	return k.networks().nameOf(a)
}

// networks returns the container's networks. DataPlane.mu is held.
func (k containerNames) networks() visibleNetworks {
	c := k.container
	return visibleNetworks{ids: c.networks, views: k.dataPlane.networks, own: c.addresses, former: c.formerNames}
}
