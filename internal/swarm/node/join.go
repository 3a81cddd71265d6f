package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// defaultJoinTimeout is how long a Join request waits, as in Docker Engine.
const defaultJoinTimeout = 20 * time.Second

// JoinRequest makes this node a member of an existing swarm.
type JoinRequest struct {
	ListenAddr, AdvertiseAddr, DataPathAddr string // as in InitRequest

	RemoteAddrs  []string // of managers, host:port
	Token        string
	Availability swarmv1.NodeSpec_Availability
}

// Join makes this node a member of a swarm. It returns when the node is active, with an error if it
// cannot join, or after 20 s with [ErrJoinTimeout] while the join continues in the background.
func (n *Node) Join(ctx context.Context, r JoinRequest) error {
	end, err := n.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	if n.isMember() {
		return ErrInSwarm
	}
	set, err := n.joinSettings(r)
	if err != nil {
		return err
	}
	n.recordInterfaces(set)
	if err := n.folder.saveSettings(set); err != nil {
		return err
	}
	files, err := ca.OpenFiles(n.folder.path(certFolder))
	if err != nil {
		return errors.Join(err, n.resetMembership())
	}
	m := n.start(set, files, nil, nil)
	waiting, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	err = m.await(waiting)
	switch {
	case err == nil:
		return nil
	case n.runCtx.Err() != nil:
		return err // the next start continues: the other managers may count this node in their quorum by now
	case isClosed(m.done):
		return errors.Join(err, n.resetMembership())
	}
	n.mu.Lock()
	m.userWaiting = false
	if n.state == enrolling {
		n.moveTo(enrolling, fmt.Errorf("no response yet from the managers at %s", strings.Join(set.Join.Remotes, ", ")))
	}
	n.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err() // the request was cancelled; the join continues
	}
	return ErrJoinTimeout
}

// joinRetry is the time between attempts to join a swarm at startup.
const joinRetry = 10 * time.Second

// joinAtStart joins the swarm of Config.Join, unless the node is already in one. It retries,
// because machines often start at the same time and the manager may not be up yet.
func (n *Node) joinAtStart(ctx context.Context) {
	for {
		err := n.Join(ctx, *n.cfg.Join)
		switch {
		case err == nil:
			n.log.Info("this node has joined the swarm", "node", n.Local().NodeID)
			return
		case errors.Is(err, ErrInSwarm), errors.Is(err, ErrJoinTimeout), ctx.Err() != nil:
			return // already in a swarm, or the node keeps trying by itself
		case errors.Is(err, ErrManagedByDocker):
			n.log.Error("this node cannot join the swarm", "err", err)
			return // each retry would add a node to that swarm and remove it again
		}
		n.log.Warn("joining the swarm failed; retrying", "err", err, "in", joinRetry)
		if backoff.Sleep(ctx, joinRetry) != nil {
			return
		}
	}
}

func (n *Node) joinSettings(r JoinRequest) (*settings, error) {
	if _, err := ca.ParseToken(r.Token); err != nil {
		return nil, invalid("%v", err)
	}
	if len(r.RemoteAddrs) == 0 {
		return nil, invalid("at least 1 RemoteAddr is required to join")
	}
	set, err := n.resolveListen(r.ListenAddr, r.DataPathAddr)
	if err != nil {
		return nil, err
	}
	set.Step = joining
	set.Join = &joinParams{Token: r.Token, Availability: r.Availability}
	for _, remote := range r.RemoteAddrs {
		host, port, ok := splitHostPort(remote, DefaultPort)
		if !ok {
			return nil, invalid("%q is not a manager's address: use host:port", remote)
		}
		set.Join.Remotes = append(set.Join.Remotes, net.JoinHostPort(host, port))
	}
	advertise := cmp.Or(r.AdvertiseAddr, n.cfg.Advertise)
	if advertise == "" {
		// The managers see the node's address, so the user need not choose one.
		set.Local = localAddressFor(set.Join.Remotes[0])
		set.Advertise = set.Listen
		return set, nil
	}
	if set.Advertise, err = advertiseAddress(advertise, set.Listen, n.ifaces); err != nil {
		return nil, err
	}
	set.Local = hostOf(set.Advertise)
	return set, nil
}
