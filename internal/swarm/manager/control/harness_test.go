package control_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// swarm is a Server with the store of a single manager.
type swarm struct {
	*control.Server
	store *store.Store
	raft  *fakeRaft
}

func newSwarm(t testing.TB, objects ...store.Object) *swarm {
	t.Helper()
	s := &swarm{store: storetest.New(t), raft: &fakeRaft{}}
	s.Server = control.New(control.Config{
		Store:    s.store,
		Raft:     s.raft,
		NextRoot: sameRoot,
		NewToken: func(root []byte) string { return "new-token-of-" + string(root) },
		Patience: time.Minute, // long enough for a slow machine
	})
	s.add(t, objects...)
	return s
}

func sameRoot(_ context.Context, c *swarmv1.Cluster, _ *swarmv1.ClusterSpec) (*swarmv1.RootCA, error) {
	return c.GetRootCa(), nil
}

func (s *swarm) add(t testing.TB, objects ...store.Object) {
	t.Helper()
	s.change(t, (*store.Tx).Create, objects)
}

func (s *swarm) remove(t testing.TB, objects ...store.Object) {
	t.Helper()
	s.change(t, (*store.Tx).Delete, objects)
}

func (s *swarm) change(t testing.TB, how func(*store.Tx, store.Object) error, objects []store.Object) {
	t.Helper()
	err := s.store.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range objects {
			if err := how(tx, o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// fakeRaft is a Raft whose answers a test sets.
type fakeRaft struct {
	mu        sync.Mutex // guards the fields below
	members   map[string]*swarmv1.ManagerStatus
	barrier   func(context.Context) error
	canRemove error
}

func (r *fakeRaft) Barrier(ctx context.Context) error {
	r.mu.Lock()
	barrier := r.barrier
	r.mu.Unlock()
	if barrier == nil {
		return nil
	}
	return barrier(ctx)
}

func (r *fakeRaft) Managers() map[string]*swarmv1.ManagerStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.members
}

func (r *fakeRaft) CanRemove(uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.canRemove
}

// must fails the test if a request returns an error.
func must[T any](t testing.TB) func(T, error) T {
	return func(answer T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
}

// wantError fails the test unless err has this code and message.
func wantError(t testing.TB, err error, code codes.Code, sentence string) {
	t.Helper()
	if got := status.Convert(err); got.Code() != code || got.Message() != sentence {
		t.Errorf("got %s %q, want %s %q", got.Code(), got.Message(), code, sentence)
	}
}

func called(name string) *swarmv1.Annotations { return &swarmv1.Annotations{Name: name} }

func labelled(name string, labels map[string]string) *swarmv1.Annotations {
	return &swarmv1.Annotations{Name: name, Labels: labels}
}

// user returns a service with this name and task.
func user(name string, task *swarmv1.TaskSpec) *swarmv1.Service {
	return &swarmv1.Service{Id: "service-" + name, Spec: &swarmv1.ServiceSpec{Annotations: called(name), Task: task}}
}

func container(spec *swarmv1.ContainerSpec) *swarmv1.TaskSpec {
	return &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: spec}}
}
