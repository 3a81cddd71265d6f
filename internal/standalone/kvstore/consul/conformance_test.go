package consul_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/standalone/kvstore"
	"github.com/skep/skep/internal/standalone/kvstore/consul"
	"github.com/skep/skep/internal/standalone/kvstore/consul/consultest"
	"github.com/skep/skep/internal/standalone/kvstore/kvtest"
)

// No agent is available for tests, so the common test suite runs against a server written from
// Consul's documentation.
func TestStore_passesTheConformanceSuite(t *testing.T) {
	var (
		f     *consultest.Server
		whole *cuttableServer
		agent *pipes
	)
	// Not a store that closes with the test: the suite closes it.
	store := func(t *testing.T, agent *pipes) kvstore.Store {
		s, err := consul.New("127.0.0.1:8500", consul.Options{Timeout: 2 * time.Second, Dial: agent.dial})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	kvtest.Suite{
		Around: func(t *testing.T, test func(*testing.T)) {
			synctest.Test(t, func(t *testing.T) {
				f = fake(t, consultest.Options{SessionTTLMin: time.Second})
				whole = newCuttableServer(t, f)
				agent = listenPipes(t, whole)
				test(t)
			})
		},
		Open: func(t *testing.T) kvstore.Store { return store(t, agent) },
		OpenCut: func(t *testing.T) (kvstore.Store, func()) {
			relay := newCuttableServer(t, f)
			return store(t, listenPipes(t, relay)), relay.cutOff
		},
		Pause:   func(*testing.T) { whole.cutOff() },
		Resume:  func(*testing.T) { whole.repair() },
		Restart: func(*testing.T) { agent.hangUp() },
		TTL:     2 * time.Second,
		Slack:   time.Second,
	}.Run(t)
}
