package swarmapi_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/wire"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

// watched is a line of /skep/watch, as Docker's types read it.
type watched struct {
	Node     *api.Node
	Service  *api.Service
	Task     *api.Task
	Secret   *api.Secret
	Config   *api.Config
	Removed  *struct{ Type, ID string }
	Complete bool
	Stale    *bool
}

func TestWatch_sendsAllObjectsAndThenChanges(t *testing.T) {
	d := openWithSwarm(t)
	const hidden = "aGlkZGVu"
	change := func(f func(tx *store.Tx) error) {
		t.Helper()
		if err := d.node.Store.Update(t.Context(), f); err != nil {
			t.Fatal(err)
		}
	}
	named := func(name string) *swarmv1.Annotations { return &swarmv1.Annotations{Name: name} }
	change(func(tx *store.Tx) error {
		for _, o := range []store.Object{
			&swarmv1.Secret{Id: "s1", Spec: &swarmv1.SecretSpec{Annotations: named("password"), Data: []byte("hidden")}},
			&swarmv1.Config{Id: "c1", Spec: &swarmv1.ConfigSpec{Annotations: named("settings"), Data: []byte("hidden")}},
			&swarmv1.Service{Id: "web", Spec: &swarmv1.ServiceSpec{Annotations: named("web"), Task: &swarmv1.TaskSpec{
				Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "nginx:1", Env: []string{hidden}}},
			}}},
			&swarmv1.Task{Id: "t1", ServiceId: "web", Slot: 1, NodeId: swarmtest.NodeID, DesiredState: swarmv1.TaskState_RUNNING,
				Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED, Err: "no such image", RuntimeStatus: &swarmv1.TaskStatus_Container{
					Container: &swarmv1.ContainerStatus{ContainerId: "3f2a", ExitCode: 7},
				}},
				Spec: &swarmv1.TaskSpec{
					Resources: &swarmv1.ResourceRequirements{
						Reservations: &swarmv1.Resources{NanoCpus: 5e8}, Limits: &swarmv1.Resources{MemoryBytes: 64},
					},
					Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "nginx:1", Env: []string{hidden}}},
				}},
		} {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})

	resp := d.Do(t.Context(), http.MethodGet, "/v1.41"+wire.WatchPath, http.NoBody)
	defer resp.Body.Close()
	var text strings.Builder
	lines := json.NewDecoder(io.TeeReader(resp.Body, &text))
	next := func() (l watched) {
		t.Helper()
		if err := lines.Decode(&l); err != nil {
			t.Fatal(err)
		}
		return l
	}

	var all watched
	for l := next(); !l.Complete; l = next() {
		switch {
		case l.Node != nil:
			all.Node = l.Node
		case l.Service != nil:
			all.Service = l.Service
		case l.Task != nil:
			all.Task = l.Task
		case l.Secret != nil:
			all.Secret = l.Secret
		case l.Config != nil:
			all.Config = l.Config
		}
	}
	if n := all.Node; n == nil || n.Description.Hostname != "n1" || n.ManagerStatus == nil || !n.ManagerStatus.Leader {
		t.Errorf("node: %+v", n)
	}
	if s := all.Service; s == nil || s.Spec.Name != "web" || s.Spec.TaskTemplate.ContainerSpec.Image != "nginx:1" {
		t.Errorf("service: %+v", s)
	}
	if x := all.Task; x == nil || x.ServiceID != "web" || x.Slot != 1 || x.Status.State != "failed" || x.Status.Err != "no such image" ||
		x.Status.ContainerStatus.ExitCode != 7 || x.Spec.ContainerSpec.Image != "nginx:1" || x.Spec.Resources.Reservations.NanoCPUs != 5e8 ||
		x.Spec.Resources.Limits.MemoryBytes != 64 {
		t.Errorf("task: %+v", x)
	}
	if all.Secret == nil || all.Secret.Spec.Name != "password" || all.Config == nil || all.Config.Spec.Name != "settings" {
		t.Errorf("secret: %+v, config: %+v", all.Secret, all.Config)
	}

	change(func(tx *store.Tx) error {
		task := store.Copy(tx.Tasks.Get("t1"))
		task.DesiredState = swarmv1.TaskState_SHUTDOWN
		return tx.Update(task)
	})
	if l := next(); l.Task == nil || l.Task.DesiredState != "shutdown" || l.Task.Version.Index <= all.Task.Version.Index {
		t.Errorf("after an update: %+v", l)
	}
	change(func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("t1")) })
	if l := next(); l.Removed == nil || l.Removed.Type != "task" || l.Removed.ID != "t1" {
		t.Errorf("after a removal: %+v", l)
	}
	change(func(tx *store.Tx) error { return tx.Update(store.Copy(tx.Nodes.Get(swarmtest.NodeID))) })
	if l := next(); l.Node == nil || l.Node.ManagerStatus == nil || !l.Node.ManagerStatus.Leader {
		t.Errorf("after an update of a manager: %+v", l)
	}
	d.node.SetManagers(map[string]*swarmv1.ManagerStatus{swarmtest.NodeID: {Reachability: swarmv1.RaftMemberStatus_REACHABLE}})
	if l := next(); l.Node == nil || l.Node.ManagerStatus == nil || l.Node.ManagerStatus.Leader {
		t.Errorf("after the manager has lost the lead: %+v", l)
	}
	if strings.Contains(text.String(), hidden) {
		t.Error("the stream has the content of secrets, configs or environments")
	}
}

func TestWatch_saysWhenNoLeaderAnswers(t *testing.T) {
	d := openWithSwarm(t)
	resp := d.Do(t.Context(), http.MethodGet, wire.WatchPath, http.NoBody)
	defer func() { _ = resp.Body.Close() }()
	lines := json.NewDecoder(resp.Body)
	for _, refusal := range []error{swarmtest.ErrNoManager, nil} {
		d.node.Set(d.node.Local(), refusal)
		var l watched
		for l.Stale == nil {
			if err := lines.Decode(&l); err != nil {
				t.Fatal(err)
			}
		}
		if *l.Stale != (refusal != nil) {
			t.Errorf("with the error %v, Stale is %v", refusal, *l.Stale)
		}
	}
}

func TestWatch_needsAManager(t *testing.T) {
	open(t).Want("GET", wire.WatchPath, nil, 503, message(swarmtest.ErrNoManager.Error()))
}
