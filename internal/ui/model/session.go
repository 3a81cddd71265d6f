package model

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

const (
	// answerTimeout limits how long pings take.
	answerTimeout = 5 * time.Second
	// pingInterval is the interval between checks whether the API still answers. Nothing else shows
	// that a machine has lost its power.
	pingInterval = 3 * time.Second
)

// session is one connection to the API: from its first request until any part of it fails.
type session struct {
	*Model
	raw    *http.Client  // for what client.Client has no methods
	loaded chan struct{} // closed when everything that a view needs has been read

	// latency is how long the API takes for a request that costs it nothing.
	latency time.Duration

	// What events say is out of date.
	swarm, inventory *staleness
	confirm          []string // containers to be read once more; owned by followInventory
}

func newSession(m *Model) *session {
	dial := m.api.Dialer()
	return &session{
		Model: m, loaded: make(chan struct{}), swarm: newStaleness(), inventory: newStaleness(),
		raw: &http.Client{Transport: &http.Transport{
			DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
			IdleConnTimeout: 10 * pingInterval, // a new connection may be a new process of ssh
		}},
	}
}

// run follows the cluster until something fails, and returns the reason.
func (s *session) run(ctx context.Context) error {
	defer s.raw.CloseIdleConnections()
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
	if _, err := s.ping(ctx); err != nil { // connects
		return err
	}
	started := time.Now()
	pinged, err := s.ping(ctx)
	if err != nil {
		return err
	}
	s.latency = time.Since(started)
	follow(func(ctx context.Context) error { return s.watchdog(ctx, pinged) }) // ends requests that hang
	api, err := s.identify(ctx, pinged)
	if err != nil {
		return err
	}
	if api.watch != nil {
		defer api.watch.Close()
	}
	nodes := &list{read: s.readEngine, often: 40, idle: refreshInterval} // used only without a swarm
	if api.kind == Engines {
		nodes.read, nodes.always = s.readEngines, true
	}
	if api.kind != Swarm {
		if err := nodes.update(ctx); err != nil { // subscribe needs their number
			return err
		}
	}
	events := s.subscribe(ctx, api) // before the first lists, so that no change is missed
	follow(func(context.Context) error { return s.followEvents(events) })
	follow(s.followInventory)
	switch {
	case api.watch != nil:
		follow(func(context.Context) error { return s.readWatch(api.watch) })
	case api.kind == Swarm:
		follow(s.pollSwarm)
	default:
		s.complete()
		follow(func(ctx context.Context) error { return keepReading(ctx, s.swarm, s.paced(nodes)...) })
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// complete is called after the first lists. From then on there are views.
func (s *session) complete() {
	s.update(func(c *cluster) { c.loaded, c.problem = true, "" })
	close(s.loaded)
}

// isLoaded reports whether complete has been called.
func (s *session) isLoaded() bool {
	select {
	case <-s.loaded:
		return true
	default:
		return false
	}
}

// identity is what answers at the API.
type identity struct {
	kind   Kind
	server string
	pinged string // the server that answers pings
	swarm  string // the node's role, as answers to pings have it
	info   system.Info
	watch  io.ReadCloser // stream of a swarm; nil if the manager has none
}

// identify finds out what answers at the API. The caller closes the stream.
func (s *session) identify(ctx context.Context, api identity) (identity, error) {
	answer, err := s.api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return api, err
	}
	api.info = answer.Info
	switch state := api.info.Swarm.LocalNodeState; state {
	case swarm.LocalNodeStatePending, swarm.LocalNodeStateLocked, swarm.LocalNodeStateError:
		// It may be a manager again soon, so this is no reason to show a single engine.
		return api, fmt.Errorf("this node is not ready in its swarm: its state is %s. %s", state, api.info.Swarm.Error)
	}
	manyEngines := false
	switch {
	case api.info.Swarm.ControlAvailable:
		api.kind = Swarm
		var server string
		if api.watch, server, err = s.watch(ctx); err != nil {
			return api, err
		}
		if manyEngines = api.watch != nil; manyEngines {
			api.server = server // pings are answered by the manager's own engine
		}
	case len(api.info.SystemStatus) > 0: // engines leave it empty
		api.kind, manyEngines = Engines, true
	default:
		api.kind = Engine
	}
	s.update(func(c *cluster) { c.connect(api, manyEngines) })
	return api, nil
}

// paced returns lists whose costs do not include the latency of the connection.
func (s *session) paced(lists ...*list) []*list {
	for _, l := range lists {
		l.latency = s.latency
	}
	return lists
}

// sameCluster reports whether both are of one cluster.
func (i identity) sameCluster(as identity) bool {
	a, b := i.info.Swarm.Cluster, as.info.Swarm.Cluster
	switch {
	case i.kind != as.kind:
		return false
	case i.kind != Swarm:
		return i.info.ID == as.info.ID
	}
	return a == nil || b == nil || a.ID == b.ID // without a leader, managers do not say which it is
}

// ping returns the API's server and the role of its node in a swarm.
func (s *session) ping(ctx context.Context) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	resp, err := s.get(ctx, "/_ping")
	if err != nil {
		return identity{}, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return identity{}, errors.New(resp.Status)
	}
	if _, err := io.Copy(io.Discard, resp.Body); err != nil { // otherwise the connection is not used again
		return identity{}, err
	}
	return identity{server: serverOf(resp), pinged: serverOf(resp), swarm: resp.Header.Get("Swarm")}, nil
}

// serverOf returns the name and version of what has answered.
func serverOf(resp *http.Response) string {
	server, _, _ := strings.Cut(resp.Header.Get("Server"), " ")
	return strings.Replace(server, "/", " ", 1)
}

// get sends a request for a path without an API version.
func (s *session) get(ctx context.Context, path string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker"+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	return s.raw.Do(r)
}

// errorOf returns the status and the start of the body of a failed response.
func errorOf(resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // the status is enough if this fails
	return fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(text)))
}

// watchdog returns an error when the API does not answer any more, or something else does.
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
			return fmt.Errorf("the API was that of %s (%s), and is that of %s (%s)", at.pinged, at.swarm, now.pinged, now.swarm)
		}
	}
}
