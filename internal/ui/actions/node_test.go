package actions

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
)

// nodes returns a page for the nodes of objects, n3 that is paused, n4 that is drained and down, and n5
// that is not in the view yet.
func nodes(t *testing.T) *page {
	o := objects()
	n := o["/nodes/node2"].(swarm.Node)
	add := func(id, name string, availability swarm.NodeAvailability, state swarm.NodeState) {
		n.ID, n.Description.Hostname, n.Spec.Availability, n.Status.State = id, name, availability, state
		o["/nodes/"+id] = n
	}
	add("node3", "n3", swarm.NodeAvailabilityPause, swarm.NodeStateReady)
	add("node4", "n4", swarm.NodeAvailabilityDrain, swarm.NodeStateDown)
	add("node5", "n5", swarm.NodeAvailabilityActive, swarm.NodeStateReady)
	return newPage(t, testView(), o, false)
}

func TestNode_dialogsSayWhatHappensToTasks(t *testing.T) {
	p := nodes(t)
	wantDialogs(t, p, map[string][]string{
		"node/node2/pause":    {"Pause n2", "n2 gets no new tasks until it is activated again.", "Its 2 tasks keep running."},
		"node/node3/activate": {"n3 gets new tasks again", "Tasks that run on other nodes stay there."},
		"node/node5/drain":    {"n5 gets no new tasks"},
		"node/node2/remove":   {"n2 is ready.", "its containers may keep running there", "Remove it although it is not down"},
		"node/node2/promote":  {"whoever controls it controls the swarm", "The swarm will have 2 managers, and 2 must work for changes: none may fail."},
	})
	wantNoText(t, p.get("/actions/node/node5/pause"), "keep running")
	wantNoText(t, p.get("/actions/node/node4/remove"), "docker swarm leave")
}

func TestNode_refusesWhatHasNoEffect(t *testing.T) {
	wantRefusals(t, nodes(t), map[string]string{
		"node/node1/activate": "n1 is active already.",
		"node/node3/pause":    "n3 is paused already.",
		"node/node4/drain":    "n4 is drained already.",
		"node/node1/promote":  "n1 is a manager already.",
		"node/node2/demote":   "n2 is not a manager.",
		"node/node1/remove":   "n1 is a manager. Demote it first.",
	})
}

func TestNode_changesOnlyOneSetting(t *testing.T) {
	for action, want := range map[string]swarm.NodeSpec{
		"node2/pause":    {Role: swarm.NodeRoleWorker, Availability: swarm.NodeAvailabilityPause},
		"node3/activate": {Role: swarm.NodeRoleWorker, Availability: swarm.NodeAvailabilityActive},
		"node4/promote":  {Role: swarm.NodeRoleManager, Availability: swarm.NodeAvailabilityDrain},
	} {
		p := nodes(t)
		w := p.submit("/actions/node/" + action)
		var got swarm.NodeSpec
		err := json.Unmarshal(p.docker.body, &got)
		if w.Code != http.StatusSeeOther || err != nil || got.Role != want.Role || got.Availability != want.Availability {
			t.Errorf("%s: answer is %d, spec is %+v, want %+v, %v", action, w.Code, got, want, err)
		}
	}
}

func TestRemoveNode_forcesOnlyIfAsked(t *testing.T) {
	p := nodes(t)
	wantRequests(t, p, map[string]string{"node/node2/remove": "DELETE /nodes/node2?"})
	p.docker.calls = nil
	p.submit("/actions/node/node2/remove", "force", "yes")
	if len(p.docker.calls) != 1 || p.docker.calls[0] != "DELETE /nodes/node2?force=1" {
		t.Errorf("requests are %q", p.docker.calls)
	}
}

func TestRemoveNode_keepsTheChoiceWhenItFails(t *testing.T) {
	p := nodes(t)
	p.docker.refuse = "node is not down"
	wantText(t, p.submit("/actions/node/node2/remove", "force", "yes"), "node is not down")
	if w := p.submit("/actions/node/node2/remove", "force", "yes"); !checkedBox.MatchString(w.Body.String()) {
		t.Errorf("the form has lost the choice:\n%s", w.Body)
	}
}

func TestDemote_warnsIfThePageLosesItsManager(t *testing.T) {
	p := nodes(t)
	n1 := p.docker.objects["/nodes/node1"].(swarm.Node)
	n2, n3 := n1, n1
	n2.ID, n3.ID = "node2", "node3"
	p.docker.objects["/nodes"] = []swarm.Node{n1, n2, n3}
	p.docker.objects["/info"] = system.Info{Swarm: swarm.Info{NodeID: "node1"}}
	wantText(t, p.get("/actions/node/node1/demote"), "This page gets its data from n1", "Start skep ui with another manager.")
}

func TestDrain_listsOnlyLocalVolumes(t *testing.T) {
	p := nodes(t)
	all := p.docker.objects["/services"].([]swarm.Service)
	all[1].Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
		{Type: mount.TypeBind, Source: "/srv"},
		{Type: mount.TypeVolume, Source: "shared", VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: "nfs"}}},
		{Type: mount.TypeVolume, Target: "/cache"},
	}
	w := p.get("/actions/node/node2/drain")
	wantText(t, w, "local volumes on n2: an unnamed volume at /cache.")
	wantNoText(t, w, "shared")
	wantNoText(t, w, "/srv")
}
