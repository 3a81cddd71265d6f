package networkdb

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// stateWith returns a networkState with the given objects, without a store.
func stateWith(objects ...store.Object) *networkState {
	b := newNetworkState(store.New().View(), 0)
	change(b, objects...)
	return b
}

func change(b *networkState, objects ...store.Object) {
	c := &store.Commit{}
	for _, o := range objects {
		c.Events = append(c.Events, store.Event{Action: store.Update, Object: o})
	}
	b.apply(c)
}

func remove(b *networkState, o store.Object) {
	b.apply(&store.Commit{Events: []store.Event{{Action: store.Remove, Object: o}}})
}

func itemOf[T proto.Message](b *networkState, node, network, id string) T {
	if p := (replica{}).catchUp(b, node, maxMessage)[network]; p != nil {
		item, _ := p.items[id].(T)
		return item
	}
	var none T
	return none
}

func TestNetworkState_hasTheReadinessOfTasks(t *testing.T) {
	const none, present, ready = "none", "PRESENT", "READY"
	byHand := func(t *swarmv1.Task) {
		t.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{ContainerId: "c0ffee"}}}
	}
	desired := func(state swarmv1.TaskState) func(*swarmv1.Task) {
		return func(t *swarmv1.Task) { t.DesiredState = state }
	}
	as := func(*swarmv1.Task) {}
	for _, c := range []struct {
		name   string
		state  swarmv1.TaskState
		change func(*swarmv1.Task)
		node   swarmv1.NodeStatus_State
		want   string
	}{
		{"it waits for a node", swarmv1.TaskState_PENDING, as, swarmv1.NodeStatus_READY, none},
		{"it was assigned to a node", swarmv1.TaskState_ASSIGNED, as, swarmv1.NodeStatus_READY, present},
		{"it starts", swarmv1.TaskState_STARTING, as, swarmv1.NodeStatus_READY, present},
		{"it runs", swarmv1.TaskState_RUNNING, as, swarmv1.NodeStatus_READY, ready},
		{"it runs on a node of unknown state", swarmv1.TaskState_RUNNING, as, swarmv1.NodeStatus_UNKNOWN, ready},
		{"its node is down", swarmv1.TaskState_RUNNING, as, swarmv1.NodeStatus_DOWN, present},
		{"it completes", swarmv1.TaskState_RUNNING, desired(swarmv1.TaskState_COMPLETE), swarmv1.NodeStatus_READY, ready},
		{"it is to stop", swarmv1.TaskState_RUNNING, desired(swarmv1.TaskState_SHUTDOWN), swarmv1.NodeStatus_READY, present},
		{"it has stopped", swarmv1.TaskState_SHUTDOWN, desired(swarmv1.TaskState_SHUTDOWN), swarmv1.NodeStatus_READY, none},
		{"it belongs to a container outside the swarm", swarmv1.TaskState_ASSIGNED, byHand, swarmv1.NodeStatus_READY, ready},
		{"it belongs to a container outside the swarm on a node that is down", swarmv1.TaskState_ASSIGNED, byHand, swarmv1.NodeStatus_DOWN, present},
		{"it has no address", swarmv1.TaskState_RUNNING, func(t *swarmv1.Task) { t.Networks = attached("", "red") }, swarmv1.NodeStatus_READY, none},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, one := node("n1"), task("t1", "n1", c.state, "red")
			n.Status.State = c.node
			c.change(one)
			b := stateWith(n, node("n2", "red"), overlay("red"), one)
			got := none
			if m := itemOf[*skepv1.Member](b, "n2", "red", "t1"); m != nil {
				got = m.GetState().String()
			}
			if got != c.want {
				t.Errorf("the other nodes receive %s, want %s", got, c.want)
			}
		})
	}
}

func TestNetworkState_followsTheStateOfNodes(t *testing.T) {
	b := stateWith(node("n1"), node("n2", "red"), overlay("red"), task("t1", "n1", swarmv1.TaskState_RUNNING, "red"))
	down := node("n1")
	down.Status.State = swarmv1.NodeStatus_DOWN
	for _, c := range []struct {
		node *swarmv1.Node
		want skepv1.Member_State
	}{{down, skepv1.Member_PRESENT}, {node("n1"), skepv1.Member_READY}} {
		change(b, c.node)
		if got := itemOf[*skepv1.Member](b, "n2", "red", "t1").GetState(); got != c.want {
			t.Errorf("with a node in the state %v, the task is %v, want %v", c.node.GetStatus().GetState(), got, c.want)
		}
		if lost := itemOf[*skepv1.Member](b, "n2", "red", "t1").GetLost(); lost != (c.node == down) {
			t.Errorf("with a node in the state %v, lost is %t", c.node.GetStatus().GetState(), lost)
		}
	}
}

func TestNetworkState_itemsAreComplete(t *testing.T) {
	key := []byte(strings.Repeat("k", 32))
	n := node("n1", "red", "ingress")
	n.Description.Engine = &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{
		{Type: "Volume", Name: "local"}, {Type: "Network address", Name: "2001:db8::1"}, {Type: "Network key", Name: base64.StdEncoding.EncodeToString(key)},
	}}
	byHand := task("t2", "n1", swarmv1.TaskState_ASSIGNED, "red")
	byHand.ServiceId = ""
	byHand.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{ContainerId: "c0ffee"}}}
	named := task("t1", "n1", swarmv1.TaskState_RUNNING, "red")
	named.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Hostname: "web-{{.Task.Slot}}-{{.Node.Hostname}}"}}}
	named.Status.RuntimeStatus = &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: strings.Repeat("0123456789abcdef", 4)}}
	spread := service("db", "red")
	spread.Spec.Endpoint = &swarmv1.EndpointSpec{Mode: swarmv1.EndpointSpec_DNSRR}
	b := stateWith(overlay("red"), overlay("ingress"), n, named, byHand,
		service("web", "red", "ingress"), spread)
	red, mesh := (replica{}).catchUp(b, "n1", maxMessage)["red"], (replica{}).catchUp(b, "n1", maxMessage)["ingress"]
	also := []string{"also"}
	for _, c := range []struct {
		name      string
		got, want proto.Message
	}{
		{"a task", red.items["t1"], &skepv1.Member{
			Id: "t1", ServiceId: "web", NodeId: "n1", Name: "web.1.t1", Addresses: [][]byte{{10, 0, 1, 7}}, State: skepv1.Member_READY,
			Aliases: []string{"web-1-n1-host", "0123456789ab"},
		}},
		{"a container", red.items["t2"], &skepv1.Member{
			Id: "t2", NodeId: "n1", Name: "c0ffee", Addresses: [][]byte{{10, 0, 1, 7}}, Aliases: also, State: skepv1.Member_READY,
		}},
		{"a service", red.items["web"], &skepv1.Balanced{Drain: new(""), Id: "web", Name: "web-name", Addresses: [][]byte{{10, 0, 1, 2}}, Aliases: also}},
		{"a service without an address", red.items["db"], &skepv1.Balanced{Drain: new(""), Id: "db", Name: "db-name", Aliases: also}},
		{"a service that publishes ports", mesh.items["web"], &skepv1.Balanced{
			Id: "web", Name: "web-name", Addresses: [][]byte{{10, 0, 1, 2}}, Aliases: also, Way: "local", Drain: new(""),
			Ports: []*skepv1.Published{{Protocol: "udp", Published: 8080, Target: 80}},
		}},
		{"a node", red.items["n1"], &skepv1.Host{
			Id: "n1", Name: "n1-host", Address: []byte{10, 0, 1, 3}, Key: key,
			Tunnel: []byte{0x20, 0x01, 0x0d, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1},
		}},
		{"a network", mesh.settings, &skepv1.NetworkSettings{
			Name: "ingress-name", Ingress: true, Subnets: []string{"10.0.1.0/24"}, Vni: 4097, Options: map[string]string{swarmv1.OptionVNIs: "4097,4098"},
		}},
	} {
		if !proto.Equal(c.got, c.want) {
			t.Errorf("%s is\n%v\nwant\n%v", c.name, c.got, c.want)
		}
	}
}

func TestDiff_hasOnlyNetworksThatTheNodeNeeds(t *testing.T) {
	local := overlay("local", func(n *swarmv1.Network) { n.Spec.DriverConfig = &swarmv1.Driver{Name: "host"} })
	b := stateWith(overlay("red"), overlay("blue"), overlay("ingress"), local, node("n1"), node("n2", "blue"),
		task("t1", "n1", swarmv1.TaskState_ASSIGNED, "red", "local"))
	for id, want := range map[string][]string{"n1": {"ingress", "red"}, "n2": {"blue", "ingress"}, "stranger": nil} {
		if got := slices.Sorted(maps.Keys((replica{}).catchUp(b, id, maxMessage))); !slices.Equal(got, want) {
			t.Errorf("%s receives %q, want %q", id, got, want)
		}
	}
	told := (replica{}).catchUp(b, "n1", maxMessage).versions()
	change(b, task("t1", "n1", swarmv1.TaskState_FAILED, "red", "local"))
	if _, left := b.diff("n1", told, false); !slices.Equal(left, []string{"red"}) {
		t.Errorf("after the node's only task ended: got the left networks %q, want [red]", left)
	}
}

func TestDiff_hasOnlyChangesForAffectedNodes(t *testing.T) {
	b := stateWith(overlay("red"), overlay("blue"), node("n1", "red"), node("n2", "red"), node("n3", "blue"), task("t1", "n1", swarmv1.TaskState_STARTING, "red"))
	told := (replica{}).catchUp(b, "n2", maxMessage).versions()
	b.takeDirty()
	change(b, task("t1", "n1", swarmv1.TaskState_RUNNING, "red"))
	change(b, task("t2", "n1", swarmv1.TaskState_RUNNING, "red"))
	remove(b, task("t2", "n1", swarmv1.TaskState_RUNNING, "red"))
	if got := b.takeDirty(); !maps.Equal(got, map[string]bool{"n1": true, "n2": true}) {
		t.Errorf("got the dirty nodes %v, want n1 and n2", got)
	}
	m := messages(b, "n2", told, maxMessage)
	u := m[0].GetNetworks()[0]
	if len(m) != 1 || u.GetComplete() || u.GetSettings() != nil || len(u.GetMembers()) != 1 || len(u.GetHosts()) != 0 || !slices.Equal(u.GetGone(), []string{"t2"}) {
		t.Errorf("got the messages %v, want one with only the changes of t1 and t2", m)
	}
	if m := messages(b, "n2", told, maxMessage); len(m) != 1 || len(m[0].GetNetworks()) != 0 {
		t.Errorf("another node got %v, want one message without networks", m)
	}
	change(b, task("t1", "n1", swarmv1.TaskState_RUNNING, "red"))
	if got := b.takeDirty(); len(got) != 0 {
		t.Errorf("the nodes %v are dirty without a change", got)
	}
}

func TestDiff_isCompleteForNodesThatMissedTooMuch(t *testing.T) {
	b := stateWith(overlay("red"), node("n1", "red"))
	stale := (replica{}).catchUp(b, "n1", maxMessage).versions()
	for i := range 10 * minLog {
		one := task(fmt.Sprint(i), "n1", swarmv1.TaskState_RUNNING, "red")
		change(b, one)
		remove(b, one)
	}
	n := b.networks["red"]
	if len(n.log) > 2*minLog || len(n.entries) > 2*minLog {
		t.Errorf("%d changes and %d items are kept of a network with a single node", len(n.log), len(n.entries))
	}
	updates, _ := b.diff("n1", stale, false)
	if len(updates) != 1 || !updates[0].complete || len(updates[0].changed) != 1 {
		t.Errorf("got the updates %v, want one complete update", updates)
	}
}

func TestPack_onlyTheLastPartHasAVersion(t *testing.T) {
	b := stateWith(overlay("red"), node("n1", "red"))
	for i := range 200 {
		change(b, task(fmt.Sprint(i), "n1", swarmv1.TaskState_RUNNING, "red"))
	}
	all := messages(b, "n1", map[string]uint64{}, 1000)
	if len(all) < 5 {
		t.Fatalf("got %d parts, want at least 5", len(all))
	}
	for i, m := range all {
		u := m.GetNetworks()[0]
		if u.GetComplete() != (i == 0) || (u.GetVersion() != 0) != (i == len(all)-1) || proto.Size(m) > 1100 {
			t.Errorf("part %d of %d has %d bytes, complete %v, version %d", i+1, len(all), proto.Size(m), u.GetComplete(), u.GetVersion())
		}
	}
}

// A node takes the epoch from the first message. Versions from another manager must be invalid from
// then on, because they are not comparable with this one's.
func TestPack_startsCompleteUpdatesInTheFirstMessage(t *testing.T) {
	b := stateWith(overlay("red"), overlay("blue"), overlay("green"), node("n1", "red", "blue", "green"))
	for i := range 30 {
		change(b, task(fmt.Sprint(i), "n1", swarmv1.TaskState_RUNNING, "red", "blue", "green"))
	}
	knows := replica{"red": {version: 7}, "blue": {version: 8}, "green": {version: 9}, "gone": {version: 9}}
	all := messages(b, "n1", map[string]uint64{"red": 0, "blue": 0, "green": 0, "gone": 0}, 1000)
	knows.take(all[0])
	if got, want := knows.versions(), map[string]uint64{"red": 0, "blue": 0, "green": 0}; len(all) < 4 || !maps.Equal(got, want) {
		t.Errorf("after the first of %d messages a node has the versions %v", len(all), got)
	}
	for _, m := range all[1:] {
		knows.take(m)
	}
	if !knows.same((replica{}).catchUp(b, "n1", maxMessage)) {
		t.Errorf("after all messages a node has the state %v, which differs from a complete one", knows)
	}
}

func TestMemberOf_saysWhetherATaskStartsOrHasClosedPorts(t *testing.T) {
	const ready, running = swarmv1.TaskState_READY, swarmv1.TaskState_RUNNING
	for _, c := range []struct {
		state, desired   swarmv1.TaskState
		readiness        extension.Readiness
		starting, closed bool
	}{
		{state: swarmv1.TaskState_STARTING, desired: running, starting: true},
		{state: ready, desired: ready},
		{state: running, desired: running, readiness: extension.Awaited, closed: true},
		{state: running, desired: running, readiness: extension.Ready},
		{state: running, desired: swarmv1.TaskState_SHUTDOWN, readiness: extension.Awaited},
	} {
		one := task("t1", "n1", c.state, "red")
		one.DesiredState, one.Status.Message = c.desired, c.readiness.Message()
		if m := memberOf(one, endpoint{}, node("n1")); m.GetStarting() != c.starting || m.GetClosed() != c.closed {
			t.Errorf("%+v: got %v", c, m)
		}
	}
}
