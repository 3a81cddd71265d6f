//go:build linux

package network_test

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/testing/longtest"
)

// The engine deletes the conntrack entries of a container that has ended; see loadbalancer.ForgetClosed.
func TestUpdate_sparesAClientThatReusesItsPorts(t *testing.T) {
	longtest.Only(t)
	s := newCluster(t, 2, 1, "--dispatcher-heartbeat=30s")
	w := networkTest{testCluster: s, nodes: s.nodes}
	s.network(t, "webnet")
	s.service(t, "web", "--replicas", "2", "--network", "webnet", "--publish", "8080:80", "--label", "skep.drain=5")
	urls := w.urls("8080")
	for i := range urls {
		urls[i] += "ticks/300ms" // so that connections are still open when the engine gets to their ports
	}
	requests := w.trafficFromLAN(t, 700, urls...)
	time.Sleep(20 * time.Second) // until the client has used many of its ports
	w.currentManager().docker("service", "update", "--detach=false", "--quiet", "--force", "web").ok(t)
	checkNoFailures(t, "an update", requests)
}
