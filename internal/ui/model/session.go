package model

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
)

const (
	// pingTimeout is the timeout of one ping.
	pingTimeout = 5 * time.Second
	// pingInterval is the time between pings. Only pings detect a server that has died without closing its
	// connections.
	pingInterval = 3 * time.Second
)

// session is one attempt to watch the API. It ends when any of its requests fails.
type session struct {
	*Model
	loaded chan struct{} // closed when the initial lists have been read

	// latency is the round-trip time of a ping.
	latency time.Duration

	// Events mark the swarm's lists and the inventory (containers, networks, volumes) as stale,
	// and the statuses of local volumes.
	swarm, inventory, statuses *staleness

	recheck []string // IDs of containers to read a second time; owned by followInventory
}

func newSession(m *Model) *session {
	return &session{
		Model: m, loaded: make(chan struct{}), swarm: newStaleness(), inventory: newStaleness(), statuses: newStaleness(),
	}
}

// run watches the cluster until a request fails, and returns its error.
func (s *session) run(ctx context.Context) error {
	defer s.api.Close() // its idle connections, which may be dead
	var parts sync.WaitGroup
	defer parts.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	follow := func(part func(context.Context) error) {
		parts.Go(func() {
			if err := part(ctx); err != nil {
				cancel(err)
			}
		})
	}
	if _, err := s.ping(ctx); err != nil { // opens the connection, so that the next ping measures only latency
		return err
	}
	started := time.Now()
	pinged, err := s.ping(ctx)
	if err != nil {
		return err
	}
	s.latency = time.Since(started)
	follow(func(ctx context.Context) error { return s.watchdog(ctx, pinged) }) // cancels requests that hang
	api, err := s.identify(ctx, pinged)
	if err != nil {
		return err
	}
	if api.watch != nil {
		defer api.watch.Close()
	}
	nodes := &list{read: s.readEngine, costFactor: 40, idleInterval: refreshInterval} // used only without a swarm
	if api.kind == Engines {
		nodes.read, nodes.noEvents = s.readEngines, true
	}
	if api.kind != Swarm {
		if err := nodes.update(ctx); err != nil { // subscribe needs the number of nodes
			return err
		}
	}
	events := s.subscribe(ctx, api) // before the first lists, so that no change is missed
	follow(func(context.Context) error { return s.followEvents(events) })
	follow(s.followInventory)
	switch {
	case api.watch != nil:
		follow(func(context.Context) error { return s.readWatch(api.watch) })
		follow(s.followVolumeStatuses)
	case api.kind == Swarm:
		follow(s.pollSwarm)
	default:
		s.markLoaded()
		follow(func(ctx context.Context) error { return pollLists(ctx, s.swarm, s.withLatency(nodes)...) })
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// markLoaded is called after the initial lists have been read. It clears the problem. After connecting to a
// different cluster, views keep the old objects until markLoaded is called.
func (s *session) markLoaded() {
	s.update(func(c *cluster) {
		c.loaded, c.problem = true, ""
		var watched time.Time
		if c.api.watch != nil {
			watched = time.Now()
		}
		c.watchFrom(watched)
	})
	close(s.loaded)
}

// isLoaded reports whether markLoaded has been called.
func (s *session) isLoaded() bool {
	select {
	case <-s.loaded:
		return true
	default:
		return false
	}
}

// identity describes the server behind the API.
type identity struct {
	kind   Kind
	server string // name and version, for the view
	pinged string // name and version in the Server header of pings
	swarm  string // the Swarm header of pings, which has the node's role
	info   system.Info
	user   *access.User                            // nil for an admin
	watch  *skepclient.Lines[skepclient.WatchLine] // nil if the server lacks that route
}

// identify determines the kind of the server. The caller closes the result's watch stream.
func (s *session) identify(ctx context.Context, api identity) (identity, error) {
	answer, err := s.api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return api, err
	}
	api.info = answer.Info
	switch state := api.info.Swarm.LocalNodeState; state {
	case swarm.LocalNodeStatePending, swarm.LocalNodeStateLocked, swarm.LocalNodeStateError:
		// The node may soon be a manager again, so do not show it as a single engine.
		return api, fmt.Errorf("this node is not ready in its swarm: its state is %s. %s", state, api.info.Swarm.Error)
	}
	manyEngines := false
	switch {
	case api.info.Swarm.ControlAvailable:
		api.kind = Swarm
		var server string
		if api.watch, server, err = s.api.Watch(ctx); err != nil && !errors.Is(err, skepclient.ErrNoRoute) {
			return api, fmt.Errorf("watch the swarm: %w", err)
		}
		if manyEngines = api.watch != nil; manyEngines {
			api.server = server // the ping's Server header names the manager's local engine, so use that of the watch
			if api.user, err = s.readUser(ctx); err != nil {
				return api, errors.Join(err, api.watch.Close())
			}
		}
	case len(api.info.SystemStatus) > 0: // `skep manage` lists its engines in SystemStatus
		api.kind, manyEngines = Engines, true
	default:
		api.kind = Engine
	}
	s.update(func(c *cluster) { c.connect(api, manyEngines) })
	return api, nil
}

// withLatency sets the latency of lists to that of the session, and returns them.
func (s *session) withLatency(lists ...*list) []*list {
	for _, l := range lists {
		l.latency = s.latency
	}
	return lists
}

// sameCluster reports whether two servers belong to the same cluster, and show the same part of it.
func (i identity) sameCluster(as identity) bool {
	a, b := i.info.Swarm.Cluster, as.info.Swarm.Cluster
	switch {
	case i.kind != as.kind, !reflect.DeepEqual(i.user, as.user):
		return false
	case i.kind != Swarm:
		return i.info.ID == as.info.ID
	}
	return a == nil || b == nil || a.ID == b.ID // managers without a leader report no cluster ID
}

// ping returns the server's name and version, and its role in a swarm.
func (s *session) ping(ctx context.Context) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	server, role, err := s.api.Identify(ctx)
	return identity{server: server, pinged: server, swarm: role}, err
}

// watchdog pings the API. It returns an error when a ping fails, or when the server's version or role changes.
func (s *session) watchdog(ctx context.Context, at identity) error {
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		now, err := s.ping(ctx)
		if err != nil {
			return err
		}
		if now.pinged != at.pinged || now.swarm != at.swarm {
			return fmt.Errorf("the server has changed from %s (%s) to %s (%s)", at.pinged, at.swarm, now.pinged, now.swarm)
		}
	}
}
