package multiengine_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// The tests of this file let the worker n2 report what suits it. n1 is a manager, n3 another worker.

const taskID = "tttttttttttttttttttttttt1"

func taskContainer(created int64) enginetest.Container {
	return enginetest.Container{Name: "web.1." + taskID, Running: true, Created: created, Labels: map[string]string{
		"com.docker.swarm.task": "", "com.docker.swarm.task.id": taskID, "com.docker.swarm.task.name": "web.1." + taskID,
	}}
}

func TestWorker_cannotTakeTheNamesOfATask(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	names := []string{"web.1", taskID, taskID[:12], "web.1." + taskID}
	swarm := &clustertest.Swarm{Slots: map[string][]state.Task{}}
	id := engines[2].AddContainer(taskContainer(1))
	engines[1].AddContainer(taskContainer(2))
	for _, name := range names {
		swarm.Slots[name] = []state.Task{{ID: taskID, NodeID: "n3"}}
		engines[1].AddContainer(enginetest.Container{Name: name, Running: true})
	}
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	for _, name := range names {
		if node := clustertest.NodeOf(t, c, name); node != "n3" {
			t.Errorf("%s is on %s", name, node)
		}
	}
	if node := clustertest.NodeOf(t, c, "n2/web.1"); node != "n2" {
		t.Errorf("n2/web.1 is on %s", node)
	}
	for _, near := range []string{`"Env":["affinity:container==web.1"]`, `"HostConfig":{"VolumesFrom":["web.1"]}`} {
		created, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox",`+near+`}`)
		if err != nil || clustertest.NodeOf(t, c, created) != "n3" {
			t.Errorf("%s does not lead to n3: %v", near, err)
		}
	}
	engines[2].RemoveContainer(id)
	enginetest.Eventually(t, "the task has no container", func() bool {
		_, err := c.Find(t.Context(), "web.1")
		return errdefs.IsNotFound(err)
	})
	swarm.Slots["web.2"] = swarm.Slots["web.1"]
	if _, err := clustertest.Create(t.Context(), c, "web.2", `{"Image":"busybox"}`); !errdefs.IsConflict(err) {
		t.Errorf("a new container with a task's name: %v", err)
	}
	if err := c.Rename(t.Context(), "n2/web.1", "web.2"); !errdefs.IsConflict(err) {
		t.Errorf("a rename to a task's name: %v", err)
	}
	if id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","Env":["affinity:container==web.1"]}`); err == nil {
		t.Errorf("beside a task without a container, %s was created", id)
	}
}

func TestWorker_cannotReceiveTheRequestsForAnotherNodesContainer(t *testing.T) {
	const name = "cafecafecafe" // as long as a short ID
	id := clustertest.ID("abc")
	for trick, claim := range map[string]enginetest.Container{
		"its name":               {Name: name},
		"its ID and name":        {ID: id, Name: name},
		"its name as ID":         {ID: clustertest.ID(name)},
		"its name as a swarm ID": {Labels: map[string]string{state.LabelSwarmID: name}},
	} {
		t.Run(trick, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			engines[2].AddContainer(enginetest.Container{ID: id, Name: name})
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
			engines[1].AddContainer(claim)
			enginetest.Eventually(t, "the name is ambiguous", func() bool {
				_, err := c.Container(name)
				return strings.Contains(clustertest.ErrText(err), "ambiguous")
			})
			if node := clustertest.NodeOf(t, c, "n3/"+name); node != "n3" {
				t.Errorf("n3/%s is on %s", name, node)
			}
		})
	}
}

// Clients send the IDs of lists and of answers back, as in docker rm $(docker ps -q).
func TestWorker_cannotPassAnotherContainerAsAnID(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	db := engines[2].AddContainer(enginetest.Container{Name: "db"})
	engines[1].AddContainer(enginetest.Container{ID: "db", Name: "listed"})
	own := engines[1].AddContainer(enginetest.Container{Name: "own"})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	if _, err := c.Container("listed"); !errdefs.IsNotFound(err) {
		t.Errorf("a container with the ID db: %v", err)
	}
	for _, id := range []string{"db", db} {
		engines[1].Handle("POST", "/containers/create", clustertest.Respond(`{"Id":"`+id+`"}`))
		if got, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","Env":["constraint:node==n2"]}`); err == nil {
			t.Errorf("the client would start %s", got)
		}
	}
	engines[1].Handle("GET", "/containers/"+own+"/json", clustertest.Respond(`{"Id":"db"}`))
	if body, err := c.Containers.Inspect(t.Context(), "own", nil, c.APIVersion()); err != nil || !strings.Contains(string(body), own) {
		t.Errorf("inspect: %s, %v", body, err)
	}
	engines[1].Handle("POST", "/networks/create", clustertest.Respond(`{"Id":"host"}`))
	if answer, err := c.Networks.CreateNetwork(t.Context(), []byte(`{"Name":"n2/net"}`), c.APIVersion()); err == nil {
		t.Errorf("a new network: %s", answer)
	}
}

func TestWorker_cannotClaimAnotherNodesExec(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	created, unknown := clustertest.ID("e1"), clustertest.ID("e2")
	engines[1].Handle("GET", "/exec/{id}/json", clustertest.Respond(`{}`))
	engines[2].Handle("GET", "/exec/"+unknown+"/json", clustertest.Respond(`{}`))
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	n2, n3 := c.Engines()[1], c.Engines()[2]
	if err := c.Containers.RememberExec(created, n3); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{created, "../containers/db"} {
		if c.Containers.RememberExec(id, n2) == nil {
			t.Errorf("n2 has the exec %s", id)
		}
	}
	if e, err := c.Containers.ExecEngine(t.Context(), unknown); !errdefs.IsConflict(err) {
		t.Errorf("an exec of another manager is on %v, %v", e, err)
	}
}

func TestWorker_cannotChooseTheNetworkOfOtherNodesContainers(t *testing.T) {
	const front = "fffffffffffffffffffffffff"
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	part := map[string]string{"skep.network": front}
	engines[1].AddNetwork(enginetest.Network{Name: "secret", Labels: part})
	engines[1].AddNetwork(enginetest.Network{Name: "host", Labels: map[string]string{"skep.network": "front"}})
	engines[1].AddNetwork(enginetest.Network{ID: "secret", Name: "front", Scope: "swarm"})
	engines[2].AddNetwork(enginetest.Network{Name: "front", Labels: part})
	engines[2].AddNetwork(enginetest.Network{Name: "secret"})
	c := (&clustertest.Swarm{Networks: map[string]string{front: "front"}}).Manage(t, multiengine.Config{}, engines...)
	for _, ref := range []string{"front", front} {
		if name, on := c.Networks.FindLocal(ref); name != "front" || on != nil {
			t.Errorf("%s is %s on %v", ref, name, on)
		}
		engines[2].ForgetRequests()
		engines[2].Handle("POST", "/networks/{name}/connect", func(http.ResponseWriter, *http.Request) {})
		id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","Env":["constraint:node==n3"]}`)
		if err == nil {
			err = c.Networks.ConnectNetwork(t.Context(), ref, []byte(`{"Container":"`+id+`"}`), c.APIVersion())
		}
		if got := engines[2].Requests("POST /networks/"); err != nil || len(got) != 1 || got[0] != "POST /networks/front/connect" {
			t.Errorf("connect to %s: %v, %v", ref, got, err)
		}
	}
}

func TestWorker_cannotOverruleItsNameOrTheLabelsOfManagers(t *testing.T) {
	n2 := enginetest.Start(t, enginetest.Config{Name: "n1", Labels: []string{"zone=secure"}})
	clustertest.AddBusybox(n2)
	c := enginetest.Cluster(t, multiengine.Config{Swarm: &clustertest.Swarm{}, NodeAttributes: func(string) *state.NodeAttributes {
		return &state.NodeAttributes{ID: "n2", Name: "n2", Labels: map[string]string{"zone": "dmz"}}
	}}, n2)
	for constraint, placed := range map[string]bool{"zone==secure": false, "node==n1": false, "zone==dmz": true} {
		_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","Env":["constraint:`+constraint+`"]}`)
		if (err == nil) != placed {
			t.Errorf("%s: %v", constraint, err)
		}
	}
}
