//go:build linux

package ha_test

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/standalone/kvstore/consul/consultest"
	"github.com/skep/skep/internal/standalone/kvstore/storetest"
)

// store is the key-value store for the election and the engines' addresses.
type store struct {
	scheme  string // in the discovery URL
	address string
	server  *storetest.Server // nil if it runs within the test process
}

func startEtcd(t *testing.T) *store {
	t.Helper()
	server := storetest.StartEtcd(t)
	return &store{"etcd", server.Address, server}
}

func startZooKeeper(t *testing.T) *store {
	t.Helper()
	server := storetest.StartZooKeeper(t)
	return &store{"zk", server.Address, server}
}

// startConsul starts a fake Consul agent within the test process that allows short sessions.
func startConsul(t *testing.T) *store {
	t.Helper()
	agent := consultest.New(consultest.Options{SessionTTLMin: time.Second, Strict: true})
	server := httptest.NewServer(agent)
	t.Cleanup(func() { agent.Close(); server.CloseClientConnections(); server.Close() })
	return &store{scheme: "consul", address: strings.TrimPrefix(server.URL, "http://")}
}
