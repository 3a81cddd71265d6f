package rpc_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func (s *swarm) dialAnonymously(m *member) *grpc.ClientConn {
	s.t.Helper()
	config, err := catest.JoiningTLS(s.root.Bundle())
	if err != nil {
		s.t.Fatal(err)
	}
	conn, err := rpc.Dial(m.addr, config)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// getRoot sends a request of about size bytes.
func getRoot(t *testing.T, conn *grpc.ClientConn, size int) error {
	request := &swarmv1.HeartbeatRequest{SessionId: strings.Repeat("x", size)} // an unknown field there
	response := &swarmv1.GetRootCACertificateResponse{}
	return conn.Invoke(within(t), swarmv1.CA_GetRootCACertificate_FullMethodName, request, response)
}

func TestServer_limitsTheCallsOfClientsThatAreNoNodes(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	for conn, want := range map[*grpc.ClientConn]codes.Code{
		s.dialAnonymously(m):                              codes.OK,
		s.dial(m, s.identity("removed", "ours", manager)): codes.PermissionDenied,
	} {
		for range rpc.MaxAnonymousCalls {
			check(t, "a call within the limit", getRoot(t, conn, 0), want)
		}
		if err := getRoot(t, conn, 0); status.Code(err) != codes.Unavailable {
			t.Fatalf("one more call: got %v", err)
		}
		if !conn.WaitForStateChange(within(t), connectivity.Ready) {
			t.Fatal("the connection is still open")
		}
		check(t, "a call over a new connection", getRoot(t, conn, 0), want)
	}
}

func TestServer_limitsTheBytesOfClientsThatAreNoNodes(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	conn := s.dialAnonymously(m)
	check(t, "half of the limit", getRoot(t, conn, rpc.MaxAnonymousBytes/2), codes.OK)
	check(t, "the other half", getRoot(t, conn, rpc.MaxAnonymousBytes/2), codes.Unavailable)
	node := s.dial(m, s.identity("w1", "ours", worker))
	check(t, "a worker", getRoot(t, node, 2*rpc.MaxAnonymousBytes), codes.OK)
}

func TestForward_hasNoLimitForAllAnonymousClientsTogether(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower")
	s.setLeaderTo(follower, leader)
	for range 2 * rpc.MaxAnonymousCalls {
		check(t, "a forwarded call", getRoot(t, s.dialAnonymously(follower), rpc.MaxAnonymousBytes/2), codes.OK)
	}
}
