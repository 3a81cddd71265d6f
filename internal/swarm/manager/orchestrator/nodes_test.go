package orchestrator

import (
	"strconv"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestBlocks_onlyIfStoppingTheOldTaskMakesRoom(t *testing.T) {
	// task returns a task of web that reserves memory, and has a limit per node and host ports.
	task := func(gigabytes int64, limit uint64, ports ...uint32) *swarmv1.Task {
		t := &swarmv1.Task{
			ServiceId: "web", Spec: &swarmv1.TaskSpec{}, Endpoint: &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{}},
			DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
		}
		t.Spec.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: gigabytes << 30}}
		t.Spec.Placement = &swarmv1.Placement{MaxReplicas: limit}
		for _, p := range ports {
			t.Endpoint.Spec.Ports = append(t.Endpoint.Spec.Ports, &swarmv1.PortConfig{PublishedPort: p, PublishMode: swarmv1.PortConfig_HOST})
		}
		return t
	}
	for _, c := range []struct {
		name             string
		old, next, other *swarmv1.Task
		container        *nodeset.Allocation
		availability     swarmv1.NodeSpec_Availability
		want             bool
	}{
		{name: "the same port", old: task(0, 0, 80), next: task(0, 0, 80), want: true},
		{name: "the same port, and memory for one of them", old: task(3, 0, 80), next: task(3, 0, 80), want: true},
		{name: "the limit is reached", old: task(0, 1), next: task(0, 1), want: true},
		{name: "the update sets the limit", old: task(0, 0), next: task(0, 1), want: true},
		{name: "another port, and memory for one of them", old: task(3, 0, 80), next: task(3, 0, 81), want: true},
		{name: "below the limit, and memory for one of them", old: task(3, 2), next: task(3, 2), want: true},
		{name: "memory for both", old: task(2, 0), next: task(2, 0)},
		{name: "another task also reaches the limit", old: task(0, 2), next: task(0, 1), other: task(0, 2)},
		{name: "another task has the second port", old: task(0, 0, 80), next: task(0, 0, 80, 81), other: task(0, 0, 81)},
		{name: "another task has the memory", old: task(1, 0, 80), next: task(3, 0, 80), other: task(2, 0)},
		{name: "a container has the memory", old: task(1, 0, 80), next: task(3, 0, 80), container: &nodeset.Allocation{Memory: 2 << 30}},
		{name: "the node is paused", old: task(0, 0, 80), next: task(0, 0, 80), availability: swarmv1.NodeSpec_PAUSE},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := storetest.New(t)
			c.old.Id, c.old.NodeId = "old", "a"
			node := readyNode("a")
			node.Spec = &swarmv1.NodeSpec{Availability: c.availability}
			node.Description = &swarmv1.NodeDescription{Resources: &swarmv1.Resources{MemoryBytes: 4 << 30}}
			create(t, s, node, c.old)
			if c.other != nil {
				c.other.Id, c.other.NodeId = "other", "a"
				create(t, s, c.other)
			}
			nodes := &nodeSnapshot{view: s.View(), held: map[string]*nodeset.Allocation{"a": c.container}}
			if got := nodes.Blocks(c.old, c.next); got != c.want {
				t.Errorf("Blocks() = %v, want %v", got, c.want)
			}
		})
	}
}

func TestBlocksZone_onlyIfTheNewTaskWouldUnbalanceTheZones(t *testing.T) {
	for name, c := range map[string]struct {
		zones, occupied string // a letter for each node; the old task is on the first
		want            bool
	}{
		"only a fuller zone has room": {"baa", "xx-", true},
		"its own zone has room":       {"bbaa", "x-x-", false},
		"an empty zone has room":      {"baac", "xx--", false},
		"one replica":                 {"ba", "x-", false},
		"no node has room":            {"ba", "xx", false},
	} {
		s := storetest.New(t)
		spread := &swarmv1.PlacementPreference_Spread{Spread: &swarmv1.SpreadOver{SpreadDescriptor: "node.labels.zone"}}
		spec := &swarmv1.TaskSpec{
			Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 3 << 30}},
			Placement: &swarmv1.Placement{Preferences: []*swarmv1.PlacementPreference{{Preference: spread}}},
		}
		for i, zone := range c.zones {
			id := strconv.Itoa(i)
			node := readyNode(id)
			node.Spec = &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{"zone": string(zone)}}}
			node.Description = &swarmv1.NodeDescription{Resources: &swarmv1.Resources{MemoryBytes: 4 << 30}}
			create(t, s, node)
			if c.occupied[i] == 'x' {
				create(t, s, &swarmv1.Task{
					Id: "task" + id, ServiceId: "web", Slot: uint64(i + 1), NodeId: id, Spec: spec,
					DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
				})
			}
		}
		nodes := &nodeSnapshot{view: s.View()}
		if got := nodes.BlocksZone(s.View().Tasks.Get("task0"), &swarmv1.Task{ServiceId: "web", Spec: spec}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
