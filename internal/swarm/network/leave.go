//go:build linux

package network

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// Leave removes the state of the swarm that this node has left. Running containers still reach
// each other on this node, but not those on other nodes.
func (p *DataPlane) Leave() {
	p.leaveIngress()
	p.mu.Lock()
	networks := p.networks
	p.networks, p.node, p.connect, p.eachManager, p.synced = map[string]*networkView{}, "", nil, nil, false
	all := slices.Collect(maps.Values(p.containers))
	p.mu.Unlock()
	p.addresses.setConnect(nil)
	p.encryption.close()
	if err := p.encryption.renewKey(); err != nil {
		p.log.Warn("cannot replace the key of encrypted networks; this node keeps its key", "err", err)
	}
	for id := range networks {
		if err := p.driver.SetNeighbours(id, nil); err != nil {
			p.log.Warn("cannot remove the neighbours of a network", "network", id, "err", err)
		}
	}
	for _, c := range all {
		if err := c.removeServices(); err != nil {
			p.log.Warn("cannot remove load balancing from a container", "container", c.sandbox, "err", err)
		}
	}
	if err := os.Remove(filepath.Join(p.cfg.RunDir, membersFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.log.Warn("cannot remove the stored state of a swarm that this node has left", "err", err)
	}
}

// removeServices removes all services from the container's load balancer.
func (c *container) removeServices() error {
	c.rulesMu.Lock()
	defer c.rulesMu.Unlock()
	if c.balancer == nil {
		return nil
	}
	return c.balancer.Set(nil)
}

// leaveIngress limits published ports to the tasks of this node.
func (p *DataPlane) leaveIngress() {
	p.ingressID = ""
	for id := range p.remoteTasks {
		p.cfg.Ports.RemoveTask(id)
		delete(p.remoteTasks, id)
	}
	if err := p.driver.LeaveIngress(); err != nil {
		p.log.Warn("cannot leave the ingress network", "err", err)
	}
}
