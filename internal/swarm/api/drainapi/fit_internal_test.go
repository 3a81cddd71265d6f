package drainapi

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

type fakeManager struct {
	Node
	swarmv1.ControlClient
	store *store.Store
	lag   error
}

func (m fakeManager) Control(context.Context) (swarmv1.ControlClient, error) { return m, nil }
func (m fakeManager) CatchUp(context.Context) error                          { return m.lag }
func (m fakeManager) Store() *store.Store                                    { return m.store }

func (fakeManager) ListNodes(
	context.Context, *swarmv1.ListNodesRequest, ...grpc.CallOption,
) (*swarmv1.ListNodesResponse, error) {
	return &swarmv1.ListNodesResponse{}, nil
}

func TestFit_answersWithinTheRoleOfTheUser(t *testing.T) {
	state := storetest.New(t)
	err := state.Update(t.Context(), func(tx *store.Tx) (err error) {
		for stack, memory := range map[string]int64{"small": 1 << 30, "large": 9 << 30} {
			s := &swarmv1.Service{Id: stack, Spec: &swarmv1.ServiceSpec{
				Annotations: &swarmv1.Annotations{Name: stack, Labels: map[string]string{swarmv1.LabelStack: stack}},
				Task:        &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: memory}}},
			}}
			task := tasks.New(nil, s, 1, "", time.Now())
			task.Id = stack + ".1"
			err = errors.Join(err, tx.Create(s), tx.Create(task))
		}
		return errors.Join(err, tx.Create(&swarmv1.Node{
			Id: "n", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
			Description: &swarmv1.NodeDescription{Resources: &swarmv1.Resources{MemoryBytes: 4 << 30}},
		}))
	})
	if err != nil {
		t.Fatal(err)
	}
	viewer := &access.User{Role: access.Viewer, Stacks: []string{"large"}}
	deployer := &access.User{Role: access.Deployer, Stacks: []string{"small"}}
	for _, c := range []struct {
		user                 *access.User
		service, query, want string
		lag                  error
	}{
		{nil, "small", "", `"Room":4`, nil},
		{nil, "small", "", "leader does not answer", context.DeadlineExceeded},
		{nil, "large", "task=large.1", "4GiB of 4GiB unreserved", nil},
		{nil, "small", "nanocpus=0&memory=-1", "whole numbers", nil},
		{viewer, "large", "task=large.1", `"Has":"less is unreserved","Free":0`, nil},
		{viewer, "large", "task=small.1", `"Nodes":null`, nil},
		{viewer, "large", "nanocpus=0&memory=1", "needs the role deployer", nil},
		{viewer, "small", "", "no service has the ID", nil},
		{deployer, "small", "", `"Room":0,"Lacks":null`, nil},
		{deployer, "small", "nanocpus=0&memory=9000000000", `"Waiting":1`, nil},
	} {
		router := Router{Node: fakeManager{store: state, lag: c.lag}, Scheduler: scheduler.New(scheduler.Config{})}
		w := httptest.NewRecorder()
		r := httptest.NewRequestWithContext(access.WithUser(t.Context(), c.user), http.MethodGet, "/?"+c.query, nil)
		if err := router.fit(w, r, map[string]string{"id": c.service}); err != nil {
			w.Body.WriteString(err.Error())
		}
		if !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%+v: got %s", c, w.Body)
		}
	}
}
