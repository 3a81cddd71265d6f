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

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

// load is what each task uses, in processors.
type load struct {
	mu      sync.Mutex
	cpus    float64
	began   time.Time
	used    time.Duration
	unknown bool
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

func (l *load) measure(context.Context, *swarmv1.Task) (autoscaler.Usage, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.unknown {
		return autoscaler.Usage{}, errors.New("the node does not answer")
	}
	return autoscaler.Usage{CPU: l.now()}, nil
}

// start runs the missing tasks of the service.
func start(t *testing.T, s *store.Store) {
	t.Helper()
	if err := s.Update(t.Context(), func(tx *store.Tx) error {
		for i := range tx.Services.Get("web").GetSpec().GetReplicated().GetReplicas() {
			id := fmt.Sprint("web.", i)
			if tx.Tasks.Get(id) != nil {
				continue
			}
			if err := tx.Create(&swarmv1.Task{
				Id: id, ServiceId: "web", Slot: i + 1, NodeId: "n", DesiredState: swarmv1.TaskState_RUNNING,
				Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING, AppliedAt: timestamppb.Now()},
			}); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

func TestRun_scalesWithTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		spec := &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "web", Labels: map[string]string{skeplabel.Autoscale: "1-4 cpu=50%"}},
			Task:        &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{NanoCpus: 2e9}}},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
		}
		if err := s.Update(t.Context(), func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Service{Id: "web", Spec: spec, PreviousSpec: spec})
		}); err != nil {
			t.Fatal(err)
		}
		start(t, s)
		l := &load{began: time.Now()}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := autoscaler.New(autoscaler.Config{Store: s, Measure: l.measure}).Run(ctx); err != nil {
				t.Error(err)
			}
		})
		expect := func(after time.Duration, replicas uint64, why string) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			web := s.View().Services.Get("web")
			if got := web.GetSpec().GetReplicated().GetReplicas(); got != replicas || web.GetPreviousSpec().GetReplicated().GetReplicas() != replicas || !strings.Contains(web.GetUpdateStatus().GetMessage(), why) {
				t.Errorf("got %d replicas: %q; want %d: %q", got, web.GetUpdateStatus().GetMessage(), replicas, why)
			}
			start(t, s)
		}
		expect(time.Minute, 1, "")
		l.set(1.8)
		expect(time.Minute, 2, "scaled from 1 to 2 replicas: tasks use 90% of their CPU, wanted are 50%")
		expect(20*time.Second, 2, "") // the new task is not warm
		expect(time.Minute, 4, "scaled from 2 to 4")
		l.set(-1)
		expect(10*time.Minute, 4, "")
		l.set(0.1)
		expect(4*time.Minute, 4, "")
		expect(2*time.Minute, 1, "scaled from 4 to 1 replicas: tasks use 5% of their CPU")
		stop()
		running.Wait()
	})
}
