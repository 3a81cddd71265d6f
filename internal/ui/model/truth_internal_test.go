package model

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// withService returns a loaded cluster with the service web.
func withService() *cluster {
	c := newCluster(&View{})
	s := &swarm.Service{ID: "s"}
	s.Spec.Name, s.Endpoint.Ports = "web", []swarm.PortConfig{{TargetPort: 80}}
	c.setService("s", s)
	c.loaded = true
	return c
}

// pass takes a task of web through states.
func pass(c *cluster, id string, at time.Time, err string, states ...swarm.TaskState) {
	for i, state := range states {
		task := &swarm.Task{ID: id, ServiceID: "s", NodeID: "n", DesiredState: "running"}
		task.Version.Index, task.CreatedAt = uint64(i+1), at
		task.Status = swarm.TaskStatus{State: state, Timestamp: at}
		if state == "failed" || state == "rejected" {
			task.Status.Err = err
		}
		c.setTask(newTaskState(new(extension.Classified(*task))))
	}
}

func TestHistory_countsEachStartAndFailureOnce(t *testing.T) {
	c, now, exit := withService(), time.Unix(1000, 0), extension.ExitMessage(3, "")
	c.watchFrom(now)
	for i := range 32 {
		pass(c, fmt.Sprint(i), now, exit, "pending", "running", "running", "failed", "failed")
		c.removeTask(fmt.Sprint(i))
	}
	pass(c, "too brief to be seen running", now, exit, "starting", "failed")
	pass(c, "rejected", now, "no such image", "preparing", "rejected")
	pass(c, "pending", now, "", "pending")
	pass(c, "never started", now, "", "ready", "shutdown")
	h := c.viewServices()[0].History
	if len(h.Starts) != 33 || len(h.Failures) != 34 || !h.Complete.Equal(now) {
		t.Errorf("got %d starts and %d failures since %v, want 33 and 34", len(h.Starts), len(h.Failures), h.Complete)
	}
}

func TestHistory_isCompleteOnlyAfterWhatItHasDropped(t *testing.T) {
	c := withService()
	c.watchFrom(time.Unix(1, 0))
	for i := range MaxHistory + 10 {
		pass(c, fmt.Sprint(i), time.Unix(int64(i+1), 0), "", "running")
	}
	if h := c.viewServices()[0].History; len(h.Starts) != MaxHistory || h.Complete.Unix() != 10 {
		t.Errorf("got %d starts since %d", len(h.Starts), h.Complete.Unix())
	}
	c.watchFrom(time.Time{})
	if h := c.viewServices()[0].History; !h.Complete.IsZero() {
		t.Errorf("polled tasks are complete since %v", h.Complete)
	}
}

func TestService_doesNotCountTasksOnNodesThatAreDown(t *testing.T) {
	c := withService()
	pass(c, "a", time.Time{}, "", "running")
	for state, want := range map[string]int{"ready": 1, "down": 0} {
		c.setNode("n", &Node{ID: "n", State: state})
		if got := c.viewServices()[0].Running; got != want {
			t.Errorf("on a node that is %s, %d tasks run", state, got)
		}
	}
}

func TestEvents_ofACrashLoopAreFoldedAndInOrder(t *testing.T) {
	c, at := withService(), func(second int) time.Time { return time.Unix(int64(second), 0) }
	c.addEvent(&Event{Time: at(2), Kind: "node", Action: "update"})
	for i := range 2 * MaxEvents {
		c.addEvent(&Event{
			Time: at(10 + i), Kind: "container", Action: "die", Service: "web",
			Name: fmt.Sprint(i), Node: fmt.Sprint(i % 2),
		})
	}
	c.addEvent(&Event{Time: at(1), Kind: "container", Action: "die", Name: "other"})
	c.addEvent(&Event{Time: at(9000), Kind: "container", Action: "die", Service: "web", Name: "much later"})
	var got []string
	for _, e := range c.events {
		got = append(got, fmt.Sprint(e.Name, "|", e.Node, "|", e.Times(), "|", e.first().Unix(), "|", e.Time.Unix()))
	}
	want := []string{"much later||1|9000|9000", "web|several|1000|10|1009", "||1|2|2", "other||1|1|1"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUsers_areFoundWithNodeNames(t *testing.T) {
	c := withService()
	c.manyEngines = true
	c.setContainers([]container.Summary{{
		ID: "c", Names: []string{"/n1/db"}, Mounts: []container.MountPoint{{Name: "data"}},
		NetworkSettings: &container.NetworkSettingsSummary{Networks: map[string]*network.EndpointSettings{
			"back": {}, "twice": {NetworkID: "5"},
		}},
	}})
	c.setVolumes([]volume.Volume{{Name: "n1/data"}, {Name: "n2/data"}})
	var networks []network.Summary
	for i, name := range []string{"ingress", "n1/back", "n2/back", "n2/host", "twice", "twice"} {
		n := network.Network{ID: fmt.Sprint(i), Name: name, Ingress: i == 0}
		networks = append(networks, network.Summary{Network: n})
	}
	c.setNetworks(networks)
	describe := func() (all []string) {
		v := c.next()
		for _, n := range v.Networks {
			all = append(all, fmt.Sprint(n.Name, n.UsedBy, v.NetworkRefusal(n) != ""))
		}
		for _, n := range v.Volumes {
			all = append(all, fmt.Sprint(n.Name, n.UsedBy, n.Status != nil))
		}
		return all
	}
	want := []string{
		"ingress[web] true", "n1/back[db] false", "n2/back[] false", "n2/host[] true",
		"twice[] false", "twice[db] false", "n1/data[db] false", "n2/data[] false",
	}
	if got := describe(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	c.setVolumeStatuses([]volumestatus.Volume{{Name: "data"}})
	if got := describe()[6:]; !slices.Equal(got, []string{"data[db] true"}) {
		t.Errorf("with a status, the volumes are %q", got)
	}
}

func TestNodes_areClosedIfTheAPICannotEnterTheirContainers(t *testing.T) {
	for name, test := range map[string]struct {
		skep bool
		node Node
		want bool
	}{
		"Docker's own node":     {false, Node{ID: "own"}, false},
		"Docker's other node":   {false, Node{}, true},
		"skep":                  {true, Node{Skep: true, engineAPI: "full"}, false},
		"skep that only reads":  {true, Node{Skep: true, engineAPI: "read"}, true},
		"an engine":             {true, Node{}, true},
		"an engine with a port": {true, Node{Labels: map[string]string{"skep.engine": "tcp://n2:2376"}}, false},
	} {
		c := withService()
		c.api.kind, c.api.info.Swarm.NodeID, c.manyEngines = Swarm, "own", test.skep
		c.setContainers([]container.Summary{{ID: "c", Names: []string{"/n/db"}, State: "running"}})
		c.next()
		test.node.Name = "n"
		c.setNode("n", &test.node)
		if v := c.next(); v.Nodes[0].Closed != test.want || test.skep && v.Containers[0].CanEnter() == test.want {
			t.Errorf("%s: got %+v with %+v", name, v.Nodes[0], v.Containers[0])
		}
	}
}

func TestUsers_ofAFormerContentAreNamedBesideTheOriginal(t *testing.T) {
	used := nameSet{}
	used.add("index", "web")
	used.add("index.aaaaabbbbbcccccdddddeeeee", "old")
	used.add("index.v2", "new")
	got := withUsers(map[string]*Secret{"1": {Name: "index"}}, used)[0]
	if !slices.Equal(got.UsedBy, []string{"web"}) || !slices.Equal(got.FormerUsers, []string{"old"}) {
		t.Errorf("got %+v", got)
	}
}

func TestContainers_ofANodeThatIsDownAreLost(t *testing.T) {
	c := withService()
	c.api.kind, c.manyEngines = Swarm, true
	c.setContainers([]container.Summary{{ID: "c", Names: []string{"/n/db"}, State: "running"}})
	for _, state := range []string{"ready", "down", "ready"} {
		c.setNode("n", &Node{Name: "n", State: state, Skep: true, engineAPI: "full"})
		v, isDown := c.next(), state == "down"
		if got := v.Containers[0]; got.Lost != isDown || got.CanEnter() == isDown || v.CanPromote(v.Nodes[0]) == isDown {
			t.Errorf("on a node that is %s: %+v", state, got)
		}
	}
}

func TestService_thatIsNeverRestartedFinishes(t *testing.T) {
	for condition, want := range map[swarm.RestartPolicyCondition]int{"none": 1, "any": 0} {
		c, s := withService(), &swarm.Service{ID: "s"}
		s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: condition}
		c.setService("s", s)
		pass(c, "a", time.Unix(1, 0), "", "running", "complete")
		pass(c, "b", time.Unix(2, 0), "", "running", "complete")
		if got := c.viewServices()[0].Finished; got != want {
			t.Errorf("with the condition %s, %d replicas have finished", condition, got)
		}
	}
}

func TestView_hasAProblemWhileNoLeaderAnswers(t *testing.T) {
	c := withService()
	for _, stale := range []bool{true, false} {
		c.apply(&skepclient.WatchLine{Stale: &stale})
		if got := c.next().Problem; (got != "") != stale {
			t.Errorf("stale is %v, and the problem %q", stale, got)
		}
	}
}

func TestTask_thatAUserStopsIsNoFailure(t *testing.T) {
	exit := extension.ExitMessage(143, "")
	for name, test := range map[string]struct {
		task, err string
		cancel    bool
		failures  int
	}{
		"stopped":          {"a", exit, false, 0},
		"killed at last":   {"a", extension.ExitMessage(137, ""), false, 0},
		"another task":     {"b", exit, false, 1},
		"stop was refused": {"a", exit, true, 1},
		"another error":    {"a", "no such container", false, 1},
	} {
		c, now := withService(), time.Now()
		pass(c, "a", now, "", "running")
		if cancel := (&Model{cluster: c}).ExpectStop(test.task); test.cancel {
			cancel()
		}
		pass(c, "a", now, test.err, "running", "failed", "failed")
		pass(c, "successor", now.Add(time.Second), "", "running")
		s, failed := c.viewServices()[0], test.failures > 0
		if len(s.History.Failures) != test.failures || len(c.events) != test.failures {
			t.Errorf("%s: got %d failures and %d events", name, len(s.History.Failures), len(c.events))
		}
		if (s.Problem != "") != failed || s.Tasks[1].Failed() != failed {
			t.Errorf("%s: got the problem %q and %+v", name, s.Problem, s.Tasks[1])
		}
	}
}
