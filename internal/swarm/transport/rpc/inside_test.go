package rpc_test

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// nodeList returns its stored nodes.
type nodeList struct {
	*member
	nodes []*swarmv1.Node
}

func (l *nodeList) ListNodes(ctx context.Context, r *swarmv1.ListNodesRequest) (*swarmv1.ListNodesResponse, error) {
	l.record(ctx)
	if r.GetFilters() != nil {
		return nil, errors.New("injected by the test")
	}
	return &swarmv1.ListNodesResponse{Nodes: l.nodes}, nil
}

func TestPipe_sharesResponsesOfReadOnlyMethods(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	l := &nodeList{m, []*swarmv1.Node{{Id: "n1"}, {Id: "n2"}}}
	client := swarmv1.NewControlClient(s.serve(m, l))
	if _, err := client.GetNode(within(t), &swarmv1.GetNodeRequest{}); err != nil { // may block until the server is up
		t.Fatal(err)
	}
	m.takeCallers()
	got, err := client.ListNodes(within(t), &swarmv1.ListNodesRequest{})
	if err != nil || len(got.GetNodes()) != 2 || got.GetNodes()[1] != l.nodes[1] {
		t.Errorf("ListNodes: got %v, %v; want the server's own two nodes, not copies", got, err)
	}
	if by := m.takeCallers(); len(by) != 1 || !by[0].Local || by[0].NodeID != "m1" {
		t.Errorf("callers: %+v", by)
	}
	_, err = client.ListNodes(within(t), &swarmv1.ListNodesRequest{Filters: &swarmv1.ListNodesRequest_Filters{}})
	check(t, "an error without a code", err, codes.Unknown)
	gone, cancel := context.WithCancel(within(t))
	cancel()
	m.onRead = func(ctx context.Context) error { return ctx.Err() }
	_, err = client.GetNode(gone, &swarmv1.GetNodeRequest{})
	check(t, "a cancelled call", err, codes.Canceled)
	m.onRead = func(context.Context) error { panic("injected by the test") }
	_, err = client.GetNode(within(t), &swarmv1.GetNodeRequest{})
	check(t, "a panic", err, codes.Internal)
}

func TestPipe_refusesChangesThatGRPCWouldRefuse(t *testing.T) {
	s := newSwarm(t)
	m := s.member("m1")
	client := swarmv1.NewControlClient(s.serve(m, m))
	for _, c := range []struct {
		what, id string
		want     codes.Code
	}{
		{"a valid change", "n1", codes.OK}, // may block until the server is up
		{"invalid UTF-8", "\xff", codes.Internal},
		{"too large", string(make([]byte, 5<<20)), codes.ResourceExhausted},
	} {
		_, err := client.UpdateNode(within(t), &swarmv1.UpdateNodeRequest{NodeId: c.id})
		check(t, c.what, err, c.want)
	}
}
