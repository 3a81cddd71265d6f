package install

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// requestTimeout limits a request to skep daemon, including a join or an examination by the doctor.
const requestTimeout = time.Minute

// Survey is what Examine has found.
type Survey struct {
	// Hosts are in the user's order.
	Hosts []*Host
	// Manager is the host that has described the swarm. It is nil if there is no swarm yet, and then Cluster and Nodes are zero.
	Manager *Host
	Cluster swarm.ClusterInfo
	Nodes   []swarm.Node
	// Addresses has the address in the swarm for each host, also for those that have not joined yet.
	Addresses map[*Host]netip.Addr
}

// Examine reads the facts of the hosts and of their swarm, and finds the network that connects them. If network is valid,
// new hosts use their addresses in it instead. Examine changes nothing. Its error lists all hosts that cannot be used.
func Examine(ctx context.Context, hosts []*Host, network netip.Prefix) (*Survey, error) {
	err := inParallel(hosts, func(h *Host) error { return h.blame(h.examine(ctx)) })
	if err != nil {
		return nil, err
	}
	s := &Survey{Hosts: hosts}
	if err := s.readSwarm(ctx); err != nil {
		return nil, err
	}
	if err := s.checkMembers(); err != nil {
		return nil, err
	}
	if err := s.findAddresses(ctx, network); err != nil {
		return nil, err
	}
	return s, nil
}

func (h *Host) examine(ctx context.Context) error {
	if err := h.readFacts(ctx); err != nil {
		return err
	}
	return h.askDaemon(ctx)
}

// readFacts sets Facts, and refuses a system that skep cannot use.
func (h *Host) readFacts(ctx context.Context) error {
	facts, err := h.System.Survey(ctx)
	if err != nil {
		return err
	}
	h.Facts = facts
	return checkSystem(facts)
}

// askDaemon sets Swarm, if skep runs.
func (h *Host) askDaemon(ctx context.Context) error {
	if !h.Facts.RunsDaemon {
		return nil
	}
	err := h.readSwarmInfo(ctx)
	if err != nil && h.Facts.IsCrashing {
		return fmt.Errorf("skep %s does not stay up; journalctl -u skep-daemon there says why, and newer packages replace it", h.Facts.Skep)
	}
	if err != nil {
		return fmt.Errorf("skep does not answer (%w); journalctl -u skep-daemon there says why", err)
	}
	if h.Swarm.LocalNodeState == swarm.LocalNodeStateLocked {
		return errLocked
	}
	return nil
}

var errLocked = errors.New("the manager is locked; run docker swarm unlock there")

func (h *Host) readSwarmInfo(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	result, err := h.API.Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	h.Swarm = result.Info.Swarm
	return nil
}

// readSwarm asks the managers among the hosts in turn, until one describes its swarm.
func (s *Survey) readSwarm(ctx context.Context) error {
	var failure error
	for _, h := range s.Hosts {
		if !h.Swarm.ControlAvailable {
			continue
		}
		err := s.readSwarmFrom(ctx, h)
		if err == nil {
			return nil
		}
		failure = h.blame(fmt.Errorf("the swarm does not answer (%w); skep doctor there says what to do", err))
	}
	return failure
}

func (s *Survey) readSwarmFrom(ctx context.Context, manager *Host) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	inspected, err := manager.API.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	listed, err := manager.API.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return err
	}
	s.Manager = manager
	s.Cluster = inspected.Swarm.ClusterInfo
	s.Nodes = listed.Items
	return nil
}

// nodeOf returns the node of a host, or nil if the host has not joined the swarm.
func (s *Survey) nodeOf(h *Host) *swarm.Node {
	i := slices.IndexFunc(s.Nodes, func(n swarm.Node) bool { return n.ID == h.Swarm.NodeID })
	if i < 0 {
		return nil
	}
	return &s.Nodes[i]
}

// nameOf returns the name that the node of a host has, or will have.
func (s *Survey) nameOf(h *Host) string {
	if n := s.nodeOf(h); n != nil {
		return nodeName(*n)
	}
	return h.Facts.Hostname
}
