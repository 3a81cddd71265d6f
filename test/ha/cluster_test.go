//go:build linux

package ha_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/standalone/kvstore/storetest"
	"github.com/skep/skep/test/harness"
)

const (
	machines = 3
	// ttl is the leader lease TTL.
	ttl = 5 * time.Second
	// grace is the additional time for a failover, on a machine that is busy with other tests.
	grace = 10 * time.Second
	// handoverTimeout bounds the failover after a graceful stop of the primary, which must not
	// wait for the TTL.
	handoverTimeout = ttl - time.Second
	// stopGrace is how long requests may continue when a manager is stopped.
	stopGrace = 15 * time.Second
	// image is on all engines, and contains the program tiny.
	image = "tiny:1"
)

// testLab has the engines that all tests of a run share.
type testLab struct{ *harness.Swarm }

// newTestLab starts the engines, which are removed when the test ends. It runs in parallel with
// others.
func newTestLab(t *testing.T) *testLab {
	t.Helper()
	t.Parallel()
	return &testLab{harness.Machines(t, harness.TinyLab(t, image), machines)}
}

// cluster has a store, the engines announced in it, and managers.
type cluster struct {
	*testLab
	store    *store
	managers []*manager
	way      *storetest.Relay // for announcements of the engines to the store
}

// newCluster starts n managers. Everything ends with the test.
func (s *testLab) newCluster(t *testing.T, st *store, n int) *cluster {
	t.Helper()
	c := &cluster{testLab: s, store: st, way: startRelay(t, s.Lab, st.address)}
	for _, m := range s.Nodes {
		s.Spawn(t, lab.Hub, st.scheme+"-join-"+m.Name, s.Exe,
			"join", "--advertise", m.TCP(), "--heartbeat", "2s", "--ttl", "60s", c.url(c.way))
	}
	ports := map[string]int{"etcd": 4001, "zk": 4011, "consul": 4021}
	for i := range n {
		c.managers = append(c.managers, c.newManager(t, fmt.Sprint("m", i+1), ports[st.scheme]+i))
	}
	c.awaitAll(t)
	return c
}

func (c *cluster) url(way *storetest.Relay) string {
	return fmt.Sprintf("%s://%s/ha", c.store.scheme, way.Address())
}

// newManager starts a manager that also listens on a port in the LAN.
func (c *cluster) newManager(t *testing.T, name string, port int) *manager {
	t.Helper()
	base := filepath.Join(c.Dir, c.store.scheme+"-"+name)
	m := &manager{name: name, socket: base + ".sock", advertise: fmt.Sprint("127.0.0.1:", port), way: startRelay(t, c.Lab, c.store.address)}
	m.Process = c.Spawn(t, lab.Hub, filepath.Base(base), c.Exe,
		"manage", "--replication", "--advertise", m.advertise, "--replication-ttl", ttl.String(), "--heartbeat", "2s",
		"--shutdown-timeout", stopGrace.String(), "--state-dir", base+".state",
		"-H", "unix://"+m.socket, "-H", "tcp://"+m.advertise, c.url(m.way))
	return m
}

// awaitAll waits until all managers agree on a primary and have all engines.
func (c *cluster) awaitAll(t *testing.T) (primary *manager, replicas []*manager) {
	t.Helper()
	labtest.Eventually(t, 40*time.Second, func() error {
		primary, replicas = nil, nil
		knows := ""
		for _, m := range c.managers {
			o, err := m.info(t.Context())
			if err != nil {
				return err
			}
			if o.role == "primary" {
				if primary != nil {
					return fmt.Errorf("%s and %s are both primary", primary.name, m.name)
				}
				primary = m
				continue
			}
			replicas = append(replicas, m)
			knows += o.primary
		}
		if primary == nil {
			return errors.New("no manager is primary")
		}
		for _, m := range replicas {
			if o, err := m.info(t.Context()); err != nil || o.primary != primary.advertise {
				return fmt.Errorf("%s takes %q for the primary, which is %s", m.name, knows, primary.advertise)
			}
		}
		return nil
	})
	for _, m := range c.managers {
		m.waitForEngines(t, machines, 40*time.Second)
	}
	return primary, replicas
}

// containerName returns the name of a container of this cluster, since others use the same engines.
func (c *cluster) containerName(name string) string { return c.store.scheme + "-" + name }

// removeContainers removes the cluster's containers from all engines.
func (c *cluster) removeContainers(t *testing.T) {
	t.Helper()
	if err := c.Lab.Up(t.Context(), machines); err != nil {
		t.Fatalf("lab: %v", err)
	}
	found := c.onEngines(t)
	slots := make(chan struct{}, 8)
	var wg sync.WaitGroup
	for _, one := range found {
		if !strings.HasPrefix(one.name, c.containerName("")) {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			status, text, err := ask(ctx, one.socket, http.MethodDelete, "/containers/"+one.id+"?force=1&v=1", "")
			if err != nil || status >= 400 && status != http.StatusNotFound && status != http.StatusConflict {
				t.Errorf("remove %s from %s: %d %s %v", one.name, one.engine, status, text, err)
			}
		})
	}
	wg.Wait()
	// The managers were not involved, and learn this from events.
	for _, m := range c.managers {
		labtest.Eventually(t, 30*time.Second, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			status, text, err := ask(ctx, m.socket, http.MethodGet, "/containers/json?all=1", "")
			if err != nil || status != http.StatusOK || strings.Contains(string(text), "/"+c.containerName("")) {
				return fmt.Errorf("%s shows what was removed: %d %.300s %v", m.name, status, text, err)
			}
			return nil
		})
	}
}
