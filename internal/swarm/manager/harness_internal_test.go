package manager

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// testTimeout detects tests that hang, not slow machines.
const testTimeout = 2 * time.Minute

const (
	tick          = 50 * time.Millisecond
	electionTicks = 100 // so many that the leader stays the same on a busy machine
)

// running is a manager under test, at a port of the loopback address.
type running struct {
	*Manager
	t    *testing.T
	stop context.CancelFunc
	done chan error // receives what Run returns
}

// config returns the configuration of a manager with a new certificate, which joins through via.
// via must lead, and gets a record of the node.
func config(t *testing.T, root *ca.Root, id string, via *running) Config {
	t.Helper()
	files, err := ca.OpenFiles(filepath.Join(t.TempDir(), "certificates"))
	if err != nil {
		t.Fatal(err)
	}
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	chain, err := root.Sign(csr, ca.Subject{NodeID: id, ClusterID: "cluster", Role: swarmv1.NodeRole_MANAGER}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := files.Save(chain, key, root.Bundle()); err != nil {
		t.Fatal(err)
	}
	identity, err := files.Load(nil)
	if err != nil {
		t.Fatal(err)
	}
	if via != nil {
		via.record(identity)
	}
	return Config{
		Dir: filepath.Join(t.TempDir(), "raft"), Files: files, Identity: identity,
		Listen: "127.0.0.1:0", Advertise: "127.0.0.1:0", Tick: tick, ElectionTicks: electionTicks,
		Join: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			if via == nil {
				return nil, nil, errors.New("no manager is known")
			}
			conn, err := rpc.Dial(*via.bound.Load(), identity.ClientTLS(ca.ManagerName))
			return conn, func(bool) { _ = conn.Close() }, err
		},
	}
}

// record stores a node as if it had joined and got the certificate of identity.
func (m *running) record(identity *ca.Identity) {
	m.t.Helper()
	subject := identity.Subject()
	node := NewNode(subject.NodeID, nil, swarmv1.NodeSpec_ACTIVE)
	node.Role, node.Spec.DesiredRole, node.Certificate.Certificate = subject.Role, subject.Role, identity.Chain()
	err := m.store.Update(m.t.Context(), func(tx *store.Tx) error { return tx.Create(node) })
	if err != nil && !errors.Is(err, store.ErrExist) {
		m.t.Fatal(err)
	}
}

// run starts a manager, which stops at the end of the test.
func run(t *testing.T, cfg Config) *running {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	m := &running{Manager: New(cfg), t: t, stop: cancel, done: make(chan error, 1)}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		m.done <- m.Run(ctx)
	}()
	t.Cleanup(func() { cancel(); <-ended })
	return m
}

// found starts the first manager of a new swarm, and waits until it leads.
func found(t *testing.T, root *ca.Root) *running {
	t.Helper()
	cluster, err := NewCluster("cluster", root, &swarmv1.ClusterSpec{})
	if err != nil {
		t.Fatal(err)
	}
	cfg := config(t, root, "first", nil)
	cfg.Founding = &Founding{Cluster: cluster}
	m := run(t, cfg)
	m.awaitReady()
	return m
}

// foundThree starts a swarm of three managers, of which the first leads at the beginning. It returns
// when each manager knows all three.
func foundThree(t *testing.T) []*running {
	t.Helper()
	root := catest.Root(t)
	all := []*running{found(t, root)}
	for _, id := range []string{"second", "third"} {
		m := run(t, config(t, root, id, all[0]))
		m.awaitReady()
		all = append(all, m)
	}
	// A manager is ready once it has the cluster object. The entries that add the members, itself
	// included, come later in the log.
	for _, m := range all {
		until(t, "each manager knows all three", func() bool { return len(m.Members()) == len(all) })
	}
	return all
}

func (m *running) awaitReady() {
	m.t.Helper()
	select {
	case <-m.Ready():
	case err := <-m.done:
		m.t.Fatalf("the manager has stopped: %v", err)
	case <-time.After(testTimeout):
		m.t.Fatal("the manager does not become ready")
	}
}

// result waits until the manager has stopped, and returns its error.
func (m *running) result() error {
	m.t.Helper()
	select {
	case err := <-m.done:
		return err
	case <-time.After(testTimeout):
		m.t.Fatal("the manager does not stop")
		return nil
	}
}

func (m *running) connect() *grpc.ClientConn {
	m.t.Helper()
	conn, err := m.Connect()
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// until blocks until ok returns true.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	late := time.After(testTimeout)
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for !ok() {
		select {
		case <-look.C:
		case <-late:
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}
