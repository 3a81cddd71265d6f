package allocator_test

import (
	"context"
	"errors"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

var errLost = errors.New("the transaction is lost")

// attach creates a task with addresses in a transaction that returns the error end.
func attach(t *testing.T, a *allocator.Allocator, s *store.Store, service, id string, end error) error {
	t.Helper()
	return s.Update(t.Context(), func(tx *store.Tx) error {
		task := &swarmv1.Task{Id: id, ServiceId: service, NodeId: "n1", Spec: tx.Services.Get(service).GetSpec().GetTask()}
		if err := a.Attach(tx, task); err != nil {
			return err
		}
		if err := tx.Create(task); err != nil {
			return err
		}
		return end
	})
}

// A service that moves to another network keeps its address in the old one until the change is
// committed.
func TestAttach_inADiscardedTransactionReleasesNoServiceAddress(t *testing.T) {
	s := newStore(t, network("old", subnets(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/29"})), network("new", nil),
		web("moves", nil, "old"), web("other", nil, "old"), &swarmv1.Node{Id: "n1"})
	if err := attach(t, allocator.New(allocator.Config{Store: s}), s, "moves", "first", nil); err != nil {
		t.Fatal(err)
	}
	has := s.View().Services.Get("moves").GetEndpoint().GetVirtualIps()[0].GetAddr()
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		moved := store.Copy(tx.Services.Get("moves"))
		moved.Spec = web("moves", nil, "new").Spec
		if err := tx.Update(moved); err != nil {
			return err
		}
		return tx.Delete(tx.Tasks.Get("first"))
	})
	if err != nil {
		t.Fatal(err)
	}
	a := allocator.New(allocator.Config{Store: s}) // of the next leader
	if err := attach(t, a, s, "moves", "second", errLost); !errors.Is(err, errLost) {
		t.Fatal(err)
	}

	// Allocate all remaining addresses to tasks of another service.
	err = nil
	for i := 0; err == nil; i++ {
		err = attach(t, a, s, "other", string(rune('a'+i)), nil)
	}
	wantError(t, err, "all addresses of network old are in use")
	if got := s.View().Services.Get("moves").GetEndpoint().GetVirtualIps()[0].GetAddr(); got != has {
		t.Fatalf("the service has the address %s, want %s", got, has)
	}
	given := []string{s.View().Services.Get("other").GetEndpoint().GetVirtualIps()[0].GetAddr()}
	for task := range s.View().Tasks.All() {
		given = append(given, task.GetNetworks()[0].GetAddresses()...)
	}
	for _, address := range given {
		if address == has {
			t.Errorf("the service's address %s was also allocated to another service or task: %v", has, given)
		}
	}
}

// A node without tasks in a full network gives up its address there to a container. If attaching
// the container fails, the node keeps its address.
func TestAttachNetwork_failureReleasesNoNodeAddress(t *testing.T) {
	spec := subnets(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/29"}) // the gateway, and five more
	spec.Attachable = true
	s := newStore(t, network("full", spec), &swarmv1.Node{Id: "idle"}, &swarmv1.Node{Id: "n1"}, &swarmv1.Node{Id: "n2"})
	a := allocator.New(allocator.Config{Store: s})
	on := func(node string) context.Context { return rpc.WithCaller(t.Context(), rpc.Caller{NodeID: node}) }
	run := func(node string) (string, error) {
		answer, err := a.AttachNetwork(on(node), &swarmv1.AttachNetworkRequest{Config: &swarmv1.NetworkAttachmentConfig{Target: "full"}})
		return answer.GetAttachmentId(), err
	}
	id, err := run("idle")
	if err == nil {
		_, err = a.DetachNetwork(on("idle"), &swarmv1.DetachNetworkRequest{AttachmentId: id})
	}
	if err != nil {
		t.Fatal(err)
	}
	a = allocator.New(allocator.Config{Store: s}) // of the next leader
	for range 3 {
		if _, err := run("n1"); err != nil {
			t.Fatal(err)
		}
	}

	_, err = run("n2") // one address is left for the container and its node
	wantError(t, err, "all addresses of network full are in use")
	if got := s.View().Nodes.Get("idle").GetAttachments(); len(got) != 1 {
		t.Fatalf("got the attachments %v of the idle node, want 1", got)
	}
	if _, err := run("n1"); err != nil {
		t.Fatal(err)
	}
	if got := s.View().Nodes.Get("idle").GetAttachments(); len(got) != 0 {
		t.Errorf("the address of the idle node was released, but its attachments are %v", got)
	}
}
