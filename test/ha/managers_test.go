//go:build linux

package ha_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// TestManagers injects failures of managers and their stores, one after the other. Different stores
// are tested in parallel on the same engines.
func TestManagers(t *testing.T) {
	s := newTestLab(t)
	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		c := s.newCluster(t, startEtcd(t), 3)
		c.managersFail(t)
		c.storeFails(t)
	})
	t.Run("zookeeper", func(t *testing.T) {
		t.Parallel()
		c := s.newCluster(t, startZooKeeper(t), 2)
		t.Run("kill -9 of the primary", c.killPrimary)
		c.storeFails(t)
	})
	t.Run("consul", func(t *testing.T) {
		longtest.Only(t) // the usual run has the tests of kvstore/consul
		t.Parallel()
		c := s.newCluster(t, startConsul(t), 2)
		t.Run("kill -9 of the primary", c.killPrimary)
		c.disconnectStore(t) // it cannot be killed, since it runs within the test process
		t.Run("the primary alone is cut off the store", c.cutPrimary)
	})
}

// TestEngines injects failures of engines with two managers.
func TestEngines(t *testing.T) {
	c := newTestLab(t).newCluster(t, startEtcd(t), 2)
	c.enginesFail(t)
	t.Run("a replica reschedules containers of an engine that it never reached", c.takeOverFailedEngine)
}

func (c *cluster) managersFail(t *testing.T) {
	t.Run("kill -9 of the primary", c.killPrimary)
	t.Run("a primary that was suspended steps down when it continues", c.pausePrimary)
	t.Run("a graceful stop of the primary causes an immediate failover", c.stopPrimary)
}

// killPrimary checks that no acknowledged container is lost or runs twice, and that a replica takes
// over soon.
func (c *cluster) killPrimary(t *testing.T) {
	primary, replicas := c.awaitAll(t)
	defer c.removeContainers(t)
	l := startLoad(t, c.containerName("kill"), c.managers...)
	primary.waitForRequests(t, l)
	killed := time.Now()
	primary.kill(t)
	restart := sync.OnceFunc(func() { primary.Start(t) })
	defer restart() // for the following tests, if this one fails
	for _, r := range replicas {
		t.Logf("%s: a create succeeds %s after the kill", r.name, l.servedAfter(t, killed, r, ttl+grace).Round(time.Millisecond))
	}
	restart()
	c.awaitAll(t)
	c.checkContainers(t, l.finish())
}

// waitForRequests waits until requests through all managers succeed.
func (m *manager) waitForRequests(t *testing.T, l *load) {
	t.Helper()
	labtest.Eventually(t, 20*time.Second, func() error {
		done := map[string]int{}
		for _, one := range l.completed() {
			if one.acknowledged() {
				done[one.via]++
			}
		}
		for _, m := range l.managers {
			if done[m.name] < 4 {
				return fmt.Errorf("creates that have succeeded: %v", done)
			}
		}
		return nil
	})
}

func (c *cluster) pausePrimary(t *testing.T) {
	primary, replicas := c.awaitAll(t)
	defer c.removeContainers(t)
	l := startLoad(t, c.containerName("pause"), c.managers...)
	primary.waitForRequests(t, l)
	paused := time.Now()
	primary.pause(t)
	resume := sync.OnceFunc(func() { primary.resume(t) })
	defer resume()
	for _, r := range replicas {
		t.Logf("%s: a create succeeds %s after the pause", r.name, l.servedAfter(t, paused, r, ttl+grace).Round(time.Millisecond))
	}
	l.stop()
	l.sending.Wait()
	resume()
	t.Logf("it is a replica %s after it goes on", primary.waitForRole(t, "replica", grace).Round(time.Millisecond))
	c.awaitAll(t)
	made := l.finish()
	for _, one := range made {
		if took := one.ended.Sub(one.sent); took > ttl+15*time.Second {
			t.Errorf("a client had to wait too long: %s", one)
		}
	}
	c.checkContainers(t, made)
}

func (c *cluster) stopPrimary(t *testing.T) {
	primary, replicas := c.awaitAll(t)
	defer c.removeContainers(t)
	// A docker wait that ends while the primary is stopping must complete.
	replicas[0].startContainer(t, c.containerName("short"), `"Cmd":["tiny","tick"],"HostConfig":{"NetworkMode":"none"}`)
	waited := make(chan string, 1)
	waiting, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	go func() {
		status, text, err := ask(waiting, replicas[0].socket, http.MethodPost, "/containers/"+c.containerName("short")+"/wait", "")
		waited <- fmt.Sprintf("%d %s%v", status, text, err)
	}()
	l := startLoad(t, c.containerName("stop"), c.managers...)
	primary.waitForRequests(t, l)
	stopped := time.Now()
	primary.Signal(t, syscall.SIGTERM)
	for _, r := range replicas {
		t.Logf("%s: a create succeeds %s after the stop", r.name, l.servedAfter(t, stopped, r, handoverTimeout).Round(time.Millisecond))
	}
	if status, text := replicas[0].call(t, 5*time.Second, http.MethodPost, "/containers/"+c.containerName("short")+"/kill", ""); status != http.StatusNoContent {
		t.Errorf("kill: %d %s", status, text)
	}
	if got := <-waited; !strings.HasPrefix(got, "200 ") || !strings.Contains(got, `"StatusCode":137}`) {
		t.Errorf("a docker wait through the primary that was stopped gave %q", got)
	}
	<-primary.Done()
	t.Logf("it has ended %s after the stop", time.Since(stopped).Round(time.Millisecond))
	primary.Start(t)
	c.awaitAll(t)
	c.checkContainers(t, l.finish())
}
