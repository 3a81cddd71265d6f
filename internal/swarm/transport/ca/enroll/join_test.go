package enroll_test

import (
	"errors"
	"net"
	"testing"

	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/enroll"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func (m *manager) listen(t *testing.T) (addr string) {
	t.Helper()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(m.serve(rpc.NewServer(rpc.ServerConfig{Identity: m.identity}), listener))
	return listener.Addr().String()
}

// closedAddress returns an address where nothing listens.
func closedAddress(t *testing.T) string {
	t.Helper()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	return listener.Addr().String()
}

func TestJoin_triesOtherManagersIfOneIsDown(t *testing.T) {
	m := newManager(t)
	joined := must(enroll.Join(t.Context(), []string{closedAddress(t), m.listen(t)}, ca.NewToken(m.root.Bundle()), 0))(t)
	identity := must(ca.NewIdentity(joined.Chain, joined.Key, joined.Roots))(t)
	if identity.Subject() != workerSubject || joined.NodeID != workerSubject.NodeID {
		t.Errorf("joined as %+v, want the identity that the manager issued", identity.Subject())
	}
}

func TestJoin_retriesWhileThereIsNoLeader(t *testing.T) {
	m := newManager(t)
	m.busy = 2
	if _, err := enroll.Join(t.Context(), []string{m.listen(t)}, ca.NewToken(m.root.Bundle()), 0); err != nil {
		t.Error(err)
	}
}

func TestJoin_doesNotRetryPermanentErrors(t *testing.T) {
	m := newManager(t)
	addr := m.listen(t)
	if _, err := enroll.Join(t.Context(), []string{addr}, "SWMTKN-1-x", 0); err == nil {
		t.Error("Join succeeded with an invalid token")
	}
	if _, err := enroll.Join(t.Context(), nil, ca.NewToken(m.root.Bundle()), 0); err == nil {
		t.Error("Join succeeded without the address of a manager")
	}
	if _, err := enroll.Join(t.Context(), []string{addr}, ca.NewToken([]byte("other")), 0); !errors.Is(err, ca.ErrOtherSwarm) {
		t.Errorf("Join with the token of another swarm: got error %v, want ErrOtherSwarm", err)
	}
	if m.asked != 0 {
		t.Errorf("the manager received %d certificate requests, want 0", m.asked)
	}
}
