package eventfeed

import (
	"encoding/json"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

const (
	created = swarmv1.WatchActionKind_WATCH_ACTION_CREATE
	updated = swarmv1.WatchActionKind_WATCH_ACTION_UPDATE
	removed = swarmv1.WatchActionKind_WATCH_ACTION_REMOVE
)

func testNode(change func(*swarmv1.Node)) *swarmv1.Object {
	n := &swarmv1.Node{
		Id: "n", Meta: &swarmv1.Meta{CreatedAt: timestamppb.New(time.Unix(1, 0)), UpdatedAt: timestamppb.New(time.Unix(2, 5))},
		Spec: &swarmv1.NodeSpec{}, Description: &swarmv1.NodeDescription{Hostname: "host"}, Status: &swarmv1.NodeStatus{},
		ManagerStatus: &swarmv1.ManagerStatus{Reachability: swarmv1.RaftMemberStatus_REACHABLE},
	}
	if change != nil {
		change(n)
	}
	return &swarmv1.Object{Object: &swarmv1.Object_Node{Node: n}}
}

func service(image string, replicas uint64, update *swarmv1.UpdateStatus) *swarmv1.Object {
	return &swarmv1.Object{Object: &swarmv1.Object_Service{Service: &swarmv1.Service{
		Id: "s", Meta: &swarmv1.Meta{UpdatedAt: timestamppb.New(time.Unix(2, 0))}, UpdateStatus: update,
		Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "web"}, Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}},
			Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: image}}},
		},
	}}}
}

func TestEventOf_hasChangedFields(t *testing.T) {
	named := &swarmv1.Annotations{Name: "x"}
	for _, c := range []struct {
		name     string
		action   swarmv1.WatchActionKind
		now, old *swarmv1.Object
		want     string
	}{
		{"a new node", created, testNode(nil), nil,
			`{"Type":"node","Action":"create","Actor":{"ID":"n","Attributes":{"name":"host"}},"scope":"swarm","time":1,"timeNano":1000000000}`},
		{"a node without changed fields", updated, testNode(nil), testNode(nil),
			`{"Type":"node","Action":"update","Actor":{"ID":"n","Attributes":{"name":"host"}},"scope":"swarm","time":2,"timeNano":2000000005}`},
		{"a node that has changed in every way", updated, testNode(func(n *swarmv1.Node) {
			n.Spec = &swarmv1.NodeSpec{Annotations: named, Availability: swarmv1.NodeSpec_DRAIN, DesiredRole: swarmv1.NodeRole_MANAGER}
			n.Status.State = swarmv1.NodeStatus_READY
			n.ManagerStatus = &swarmv1.ManagerStatus{Leader: true, Reachability: swarmv1.RaftMemberStatus_UNREACHABLE}
		}), testNode(nil),
			`{"Type":"node","Action":"update","Actor":{"ID":"n","Attributes":{"availability.new":"drain","availability.old":"active","leader.new":"true","leader.old":"false","name":"x",` +
				`"reachability.new":"unreachable","reachability.old":"reachable","role.new":"manager","role.old":"worker","state.new":"ready","state.old":"unknown"}},"scope":"swarm","time":2,"timeNano":2000000005}`},
		{"a removed node", removed, testNode(nil), nil,
			`{"Type":"node","Action":"remove","Actor":{"ID":"n","Attributes":{"name":"host"}},"scope":"swarm","time":9,"timeNano":9000000000}`},
		{"a service that has changed", updated, service("b", 2, nil), service("a", 1, nil),
			`{"Type":"service","Action":"update","Actor":{"ID":"s","Attributes":{"image.new":"b","image.old":"a","name":"web","replicas.new":"2","replicas.old":"1"}},"scope":"swarm","time":2,"timeNano":2000000000}`},
		{"a service whose update begins", updated, service("a", 1, &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_UPDATING}), service("a", 1, nil),
			`{"Type":"service","Action":"update","Actor":{"ID":"s","Attributes":{"name":"web","updatestate.new":"updating"}},"scope":"swarm","time":2,"timeNano":2000000000}`},
		{"a service whose update has ended", updated, service("a", 1, &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_COMPLETED}), service("a", 1, &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_UPDATING}),
			`{"Type":"service","Action":"update","Actor":{"ID":"s","Attributes":{"name":"web","updatestate.new":"completed","updatestate.old":"updating"}},"scope":"swarm","time":2,"timeNano":2000000000}`},
		{"a removed service", removed, service("a", 1, nil), nil,
			`{"Type":"service","Action":"remove","Actor":{"ID":"s","Attributes":{"name":"web"}},"scope":"swarm","time":9,"timeNano":9000000000}`},
		{"a secret", removed, &swarmv1.Object{Object: &swarmv1.Object_Secret{Secret: &swarmv1.Secret{Id: "s", Spec: &swarmv1.SecretSpec{Annotations: named, Data: []byte("pw")}}}}, nil,
			`{"Type":"secret","Action":"remove","Actor":{"ID":"s","Attributes":{"name":"x"}},"scope":"swarm","time":9,"timeNano":9000000000}`},
		{"a config", removed, &swarmv1.Object{Object: &swarmv1.Object_Config{Config: &swarmv1.Config{Id: "c", Spec: &swarmv1.ConfigSpec{Annotations: named}}}}, nil,
			`{"Type":"config","Action":"remove","Actor":{"ID":"c","Attributes":{"name":"x"}},"scope":"swarm","time":9,"timeNano":9000000000}`},
		{"a network", removed, &swarmv1.Object{Object: &swarmv1.Object_Network{Network: &swarmv1.Network{Id: "w", Spec: &swarmv1.NetworkSpec{Annotations: named}}}}, nil,
			`{"Type":"network","Action":"remove","Actor":{"ID":"w","Attributes":{"name":"x"}},"scope":"swarm","time":9,"timeNano":9000000000}`},
		{"a network that stands for those of the nodes", removed, &swarmv1.Object{Object: &swarmv1.Object_Network{Network: &swarmv1.Network{
			Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{convert.LabelPredefined: "true"}}}}}}, nil, `null`},
		{"a task", created, &swarmv1.Object{Object: &swarmv1.Object_Task{Task: &swarmv1.Task{}}}, nil, `null`},
	} {
		t.Run(c.name, func(t *testing.T) {
			ev, ok := eventOf(&swarmv1.WatchMessage_Event{Action: c.action, Object: c.now, OldObject: c.old}, time.Unix(9, 0))
			if !ok {
				ev.Raw = json.RawMessage(`null`)
			}
			if string(ev.Raw) != c.want {
				t.Errorf("got  %s\nwant %s", ev.Raw, c.want)
			}
		})
	}
}

func TestManagerEvents_reportNewLeader(t *testing.T) {
	leader := func(is bool) map[string]*swarmv1.Node {
		return map[string]*swarmv1.Node{
			"n": testNode(func(n *swarmv1.Node) { n.ManagerStatus.Leader = is }).GetNode(),
			"m": testNode(func(n *swarmv1.Node) { n.Id, n.ManagerStatus.Leader = "m", !is }).GetNode(),
		}
	}
	if got := managerEvents(nil, leader(true), time.Now()); len(got) != 0 {
		t.Errorf("got events for the first known state: %v", got)
	}
	if got := managerEvents(leader(true), leader(true), time.Now()); len(got) != 0 {
		t.Errorf("got events without a change: %v", got)
	}
	got := managerEvents(leader(true), leader(false), time.Now())
	if len(got) != 2 || got[0].Actor.ID != "m" || got[0].Actor.Attributes["leader.new"] != "true" || got[1].Actor.Attributes["leader.new"] != "false" {
		t.Errorf("got %v", got)
	}
}

func TestEvent_matchesFiltersAsEnginesDo(t *testing.T) {
	ev := newEvent("node", "update", "m48oj", map[string]string{"name": "n1"}, time.Unix(1, 0))
	for filter, want := range map[string]bool{
		"type=node": true, "type=secret": false, "event=update": true, "event=create": false, "scope=swarm": true, "scope=local": false,
		"node=n1": true, "node=m48": true, "node=n2": false, "secret=n1": false, "container=n1": false, "label=a": false, "label=name=n1": true,
	} {
		if got := ev.Matches(apifilter.New(filter)); got != want {
			t.Errorf("%s: got %v", filter, got)
		}
	}
	if !ev.Matches(apifilter.Args{}) {
		t.Error("an event doesn't match empty filters")
	}
}
