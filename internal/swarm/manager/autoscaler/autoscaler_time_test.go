package autoscaler_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// load is what each task uses, in processors.
type load struct {
	mu      sync.Mutex
	cpus    float64
	began   time.Time
	used    time.Duration
	unknown bool
	// silentSlot is a slot whose task cannot be measured.
	silentSlot uint64
}

// set changes the load, which is unknown from now on if it is negative.
func (l *load) set(cpus float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used, l.began, l.cpus, l.unknown = l.now(), time.Now(), cpus, cpus < 0
}

func (l *load) now() time.Duration {
	return l.used + time.Duration(l.cpus*float64(time.Since(l.began)))
}

func (l *load) measure(_ context.Context, t *swarmv1.Task) (autoscaler.Usage, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unknown || t.GetSlot() == l.silentSlot {
		return autoscaler.Usage{}, errors.New("the node does not answer")
	}
	return autoscaler.Usage{CPU: l.now(), Memory: 550}, nil
}

// service is a service whose tasks may use two processors and 1000 bytes, with a running autoscaler.
type service struct {
	*testing.T
	load
	store *store.Store
}

// withService calls test with a service of running replicas, in virtual time.
func withService(t *testing.T, policy string, replicas uint64, test func(*service)) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{T: t, store: storetest.New(t), load: load{began: time.Now()}}
		limits := &swarmv1.Resources{NanoCpus: 2e9, MemoryBytes: 1000}
		spec := skeplabel.WithReplicas(&swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "web", Labels: map[string]string{skeplabel.Autoscale: policy}},
			Task:        &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Limits: limits}},
		}, replicas)
		s.write(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Service{
				Id: "web", Spec: spec, SpecVersion: &swarmv1.Version{Index: 7},
				PreviousSpec: spec, PreviousSpecVersion: &swarmv1.Version{Index: 3},
			})
		})
		s.addTasks(swarmv1.TaskState_RUNNING)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			if err := autoscaler.New(autoscaler.Config{Store: s.store, Measure: s.measure}).Run(ctx); err != nil {
				t.Error(err)
			}
		})
		test(s)
	})
}

func (s *service) stored() *swarmv1.Service { return s.store.View().Services.Get("web") }

func (s *service) write(change func(*store.Tx) error) {
	s.Helper()
	if err := s.store.Update(s.Context(), change); err != nil {
		s.Fatal(err)
	}
}

func (s *service) update(change func(*swarmv1.Service)) {
	s.Helper()
	changed := proto.CloneOf(s.stored())
	change(changed)
	s.write(func(tx *store.Tx) error { return tx.Update(changed) })
}

// addTasks creates the missing tasks.
func (s *service) addTasks(state swarmv1.TaskState) {
	s.Helper()
	spec := s.stored().GetSpec()
	for i := range spec.GetReplicated().GetReplicas() {
		t := &swarmv1.Task{
			Id: fmt.Sprint("web.", i+1), ServiceId: "web", Slot: i + 1, NodeId: "n", Spec: spec.GetTask(),
			DesiredState: swarmv1.TaskState_RUNNING,
			Status:       &swarmv1.TaskStatus{State: state, AppliedAt: timestamppb.Now()},
		}
		if s.store.View().Tasks.Get(t.GetId()) == nil {
			s.write(func(tx *store.Tx) error { return tx.Create(t) })
		}
	}
}

func (s *service) expect(after time.Duration, replicas uint64, why string) {
	s.Helper()
	time.Sleep(after)
	synctest.Wait()
	got := s.stored().GetSpec().GetReplicated().GetReplicas()
	if message := s.stored().GetLastScaling().GetMessage(); got != replicas || !strings.Contains(message, why) {
		s.Errorf("got %d replicas: %q; want %d: %q", got, message, replicas, why)
	}
}

func TestRun_scalesWithTheLoad(t *testing.T) {
	withService(t, "1-4 cpu=50%", 1, func(s *service) {
		s.expect(time.Minute, 1, "")
		s.set(1.8)
		s.expect(10*time.Second, 2, "scaled from 1 to 2 replicas: tasks use 90% of their CPU, wanted are 50%")
		s.addTasks(swarmv1.TaskState_RUNNING)
		s.expect(20*time.Second, 2, "") // the new task is not warm
		s.expect(time.Minute, 4, "scaled from 2 to 4")
		s.addTasks(swarmv1.TaskState_RUNNING)
		s.set(-1)
		s.expect(10*time.Minute, 4, "")
		s.set(0.1)
		s.expect(4*time.Minute, 4, "")
		s.expect(2*time.Minute, 1, "scaled from 4 to 1 replicas: tasks use 5% of their CPU")
	})
}

func TestRun_changesNothingButReplicas(t *testing.T) {
	for number := range swarmv1.UpdateStatus_UpdateState_name {
		withService(t, "1-2 cpu=50%", 1, func(s *service) {
			s.update(func(web *swarmv1.Service) {
				if number != 0 {
					web.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_UpdateState(number)}
				}
			})
			want := proto.CloneOf(s.stored())
			s.set(1.8)
			s.expect(time.Minute, 2, "scaled from 1 to 2")
			got := s.stored()
			want.Spec.GetReplicated().Replicas, want.Meta, want.LastScaling = 2, got.GetMeta(), got.GetLastScaling()
			if !proto.Equal(got, want) {
				s.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

// The new tasks wait for a node with room, or for the service in skep.after.
func TestRun_stopsGrowingAndShrinksWhileTasksArePending(t *testing.T) {
	withService(t, "1-20 cpu=50%", 2, func(s *service) {
		s.set(2)
		s.expect(time.Minute, 4, "")
		s.addTasks(swarmv1.TaskState_PENDING)
		s.expect(time.Hour, 4, "")
		s.set(0.1)
		s.expect(6*time.Minute, 1, "scaled from 4 to 1")
	})
}

func TestRun_followsTheResourceThatNeedsMoreReplicas(t *testing.T) {
	withService(t, "1-9 cpu=50% memory=40%", 4, func(s *service) {
		s.set(1.2)
		s.expect(time.Minute, 6, "60% of their CPU, wanted are 50%; tasks use 55% of their memory, wanted are 40%")
	})
}

func TestRun_comparesATaskWithItsOwnLimit(t *testing.T) {
	withService(t, "1-4 cpu=50%", 1, func(s *service) {
		s.update(func(web *swarmv1.Service) { web.Spec.Task.Resources.Limits.NanoCpus = 1e8 })
		s.set(1)
		s.expect(time.Minute, 1, "")
	})
}

func TestRun_needsMeasurementsOfMoreThanHalfOfTheTasks(t *testing.T) {
	for replicas, want := range map[uint64]uint64{2: 2, 3: 6} {
		withService(t, "1-9 cpu=50%", replicas, func(s *service) {
			s.mu.Lock()
			s.silentSlot = 1
			s.mu.Unlock()
			s.set(2)
			s.expect(time.Minute, want, "")
		})
	}
}
