package allocator_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func newStore(t *testing.T, objects ...store.Object) *store.Store {
	t.Helper()
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestAttachNetwork_holdsAnAddressUntilDetachNetwork(t *testing.T) {
	small := subnets(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/30"}) // the gateway, and one more
	small.Attachable = true
	open := subnets(&swarmv1.IPAMConfig{Subnet: "10.2.0.0/24"})
	open.Attachable = true
	s := newStore(t, network("small", small), network("open", open), network("closed", nil), &swarmv1.Node{Id: "n1"}, &swarmv1.Node{Id: "n2"})
	a := allocator.New(allocator.Config{Store: s})
	on := func(node string) context.Context { return rpc.WithCaller(t.Context(), rpc.Caller{NodeID: node}) }
	attach := func(network string, addresses ...string) (string, error) {
		answer, err := a.AttachNetwork(on("n1"), &swarmv1.AttachNetworkRequest{
			Config: &swarmv1.NetworkAttachmentConfig{Target: network, Addresses: addresses}, ContainerId: "c1",
		})
		return answer.GetAttachmentId(), err
	}
	fails := func(err error, code codes.Code, sentence string) {
		t.Helper()
		if status.Code(err) != code {
			t.Errorf("got %s, want %s", status.Code(err), code)
		}
		wantError(t, err, sentence)
	}

	id, err := attach("open", "10.2.0.77")
	if err != nil {
		t.Fatal(err)
	}
	task := s.View().Tasks.Get(id)
	if got := task.GetNetworks()[0].GetAddresses()[0]; got != "10.2.0.77/24" || task.GetNodeId() != "n1" || task.GetSpec().GetAttachment().GetContainerId() != "c1" {
		t.Errorf("the container's task is wrong: %v", task)
	}
	if got := s.View().Nodes.Get("n1").GetAttachments(); len(got) != 1 {
		t.Errorf("got the node's attachments %v, want 1", got)
	}
	_, err = attach("open", "10.2.0.255")
	fails(err, codes.ResourceExhausted, "address 10.2.0.255 is the broadcast address of network open")
	_, err = attach("open", "10.2.0.77")
	fails(err, codes.ResourceExhausted, "address 10.2.0.77 is in use in network open")
	_, err = attach("small")
	fails(err, codes.ResourceExhausted, "all addresses of network small are in use")
	_, err = attach("closed")
	fails(err, codes.PermissionDenied, "network closed not manually attachable")
	_, err = attach("nope")
	fails(err, codes.NotFound, "network nope not found")

	_, err = a.DetachNetwork(on("n2"), &swarmv1.DetachNetworkRequest{AttachmentId: id})
	fails(err, codes.PermissionDenied, "attachment "+id+" is one of another node")
	if _, err := a.DetachNetwork(on("n1"), &swarmv1.DetachNetworkRequest{AttachmentId: id}); err != nil {
		t.Error(err)
	}
	_, err = a.DetachNetwork(on("n1"), &swarmv1.DetachNetworkRequest{AttachmentId: id})
	fails(err, codes.NotFound, "attachment "+id+" not found")
}

// Run works while the scheduler attaches tasks and others end.
func TestAttach_worksDuringRun(t *testing.T) {
	s := newStore(t, network("ov", nil), &swarmv1.Node{Id: "n1"}, web("web", nil, "ov"))
	a := allocator.New(allocator.Config{Store: s})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := a.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	for range 4 {
		running.Go(func() {
			for range 50 {
				task := tasks.New(nil, s.View().Services.Get("web"), 1, "n1", time.Now())
				err := s.Update(t.Context(), func(tx *store.Tx) error {
					if err := a.Attach(tx, task); err != nil {
						return err
					}
					return tx.Create(task)
				})
				if err != nil {
					t.Error(err)
				}
				if err := s.Update(t.Context(), func(tx *store.Tx) error { return tx.Delete(task) }); err != nil {
					t.Error(err)
				}
			}
		})
	}
	_, watch := s.Watch(store.KindTask)
	for s.View().Tasks.Len() > 0 || s.View().Version() < 400 {
		if _, err := watch.Next(t.Context()); err != nil {
			t.Error(err)
			break
		}
	}
	stop()
	running.Wait()
}

// A container with a fixed address is without it for a moment when it restarts.
func TestAttachNetwork_allocatesFormerFixedAddressesLast(t *testing.T) {
	test := func(t *testing.T, newLeader bool) {
		spec := subnets(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/29"})
		spec.Attachable = true
		s := newStore(t, network("small", spec), &swarmv1.Node{Id: "n1"})
		a, ctx := allocator.New(allocator.Config{Store: s}), rpc.WithCaller(t.Context(), rpc.Caller{NodeID: "n1"})
		attach := func(addresses ...string) (id, address string) {
			answer, err := a.AttachNetwork(ctx, &swarmv1.AttachNetworkRequest{
				Config: &swarmv1.NetworkAttachmentConfig{Target: "small", Addresses: addresses},
			})
			if err != nil {
				t.Fatal(err)
			}
			return answer.GetAttachmentId(), s.View().Tasks.Get(answer.GetAttachmentId()).GetNetworks()[0].GetAddresses()[0]
		}
		var fixed string
		if newLeader {
			fixed, _ = attach("10.1.0.4")
			a = allocator.New(allocator.Config{Store: s})
		}
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = a.Run(ctx) })
		synctest.Wait()
		if !newLeader {
			fixed, _ = attach("10.1.0.4")
		}
		_, first := attach()
		if _, err := a.DetachNetwork(ctx, &swarmv1.DetachNetworkRequest{AttachmentId: fixed}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		got := []string{first}
		for range 3 {
			_, address := attach()
			got = append(got, address)
		}
		if want := []string{"10.1.0.3/29", "10.1.0.5/29", "10.1.0.6/29", "10.1.0.4/29"}; !slices.Equal(got, want) {
			t.Errorf("new leader %v: got %v, want %v", newLeader, got, want)
		}
	}
	synctest.Test(t, func(t *testing.T) { test(t, false) })
	synctest.Test(t, func(t *testing.T) { test(t, true) })
}
