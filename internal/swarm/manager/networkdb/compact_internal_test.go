package networkdb

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/network/networkclient"
	"github.com/skep/skep/internal/testing/longtest"
)

// realNode is the client of a node, which expands short forms.
type realNode struct {
	*manager
	id    string
	mu    sync.Mutex
	knows replica // guarded by mu
}

func (m *manager) startRealNode(id string) *realNode {
	n := &realNode{manager: m, id: id}
	connect := func(context.Context) (*grpc.ClientConn, func(bool), error) { return m.conn, func(bool) {}, nil }
	go networkclient.New(networkclient.Config{Connect: connect, Apply: n.apply}).Run(m.as(id))
	return n
}

func (n *realNode) apply(s networkclient.State, _ []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.knows = replica{}
	for id, network := range s {
		items := map[string]proto.Message{}
		addItems(items, network.Members)
		addItems(items, network.Services)
		addItems(items, network.Hosts)
		n.knows[id] = &networkCopy{network.Version, network.Settings, items}
	}
}

func addItems[M proto.Message](to map[string]proto.Message, items map[string]M) {
	for id, item := range items {
		to[id] = item
	}
}

// compare returns an error if the node's state differs from the whole entries.
func (n *realNode) compare() error {
	time.Sleep(2 * heartbeatInterval)
	n.mu.Lock()
	defer n.mu.Unlock()
	if want := (replica{}).catchUp(newNetworkState(n.store.View(), 0), n.id, maxMessage); !n.knows.same(want) {
		return fmt.Errorf("the node has\n%v\nwant\n%v", n.knows, want)
	}
	return nil
}

// drawObject returns a node or a task. Most fields of a task are as usual, so that short forms often apply.
func drawObject(r *rapid.T) store.Object {
	rarely := func(usual, other string) string {
		return rapid.SampledFrom([]string{usual, usual, usual, usual, other}).Draw(r, other)
	}
	if rarely("task", "node") == "node" {
		n := node(rarely("n1", "n0"), someNetworks.Draw(r, "networks")...)
		n.Description.Hostname = rarely("host", "renamed")
		return n
	}
	states := []swarmv1.TaskState{swarmv1.TaskState_ASSIGNED, running, swarmv1.TaskState_FAILED}
	id := fmt.Sprint("t", rapid.IntRange(0, 3).Draw(r, "task"))
	t := task(id, rarely("n1", "n0"), rapid.SampledFrom(states).Draw(r, "state"))
	t.Networks = attached(rarely("10.0.1.7", "10.0.1.8"), "red", rarely("blue", "ingress"))
	t.ServiceId, t.Annotations = rarely("web", "db"), &swarmv1.Annotations{Name: rarely("", "web.."+id)}
	t.ServiceAnnotations.Name = rarely("web", "other.name")
	t.ServiceAnnotations.Labels = map[string]string{swarmv1.LabelStack: rarely("shop", "blog")}
	return t
}

func TestFollow_shortFormsGiveTheSameStateAsWholeEntries(t *testing.T) {
	longtest.Check(t, func(r *rapid.T) {
		rounds := rapid.SliceOfN(rapid.SliceOfN(rapid.Custom(drawObject), 1, 5), 10, 20).Draw(r, "rounds")
		var err error
		synctest.Test(t, func(t *testing.T) {
			m := startManager(t, hasLeader, overlay("ingress"), overlay("red"), overlay("blue"), node("n0", "red"))
			n := m.startRealNode("n0")
			for _, objects := range rounds {
				for _, o := range objects {
					m.write(o)
				}
				if err = n.compare(); err != nil {
					return
				}
			}
		})
		if err != nil {
			r.Fatal(err)
		}
	})
}

func TestFollow_shortFormsReferToEarlierParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := []store.Object{overlay("ingress"), overlay("red")}
		for i := range 2000 {
			id := fmt.Sprint("n", i)
			objects = append(objects, node(id, "ingress"), task(randomid.New(), id, running, "red", "ingress"))
		}
		must(t, startManager(t, hasLeader, objects...).startRealNode("n0").compare())
	})
}

func TestDiff_shortFormsHalveTheStartOfAService(t *testing.T) {
	b := stateWith(overlay("ingress"), overlay("red"), node("n0", "red"))
	service, nodeOf := randomid.New(), map[string]string{}
	for range 100 {
		id := randomid.New()
		nodeOf[randomid.New()] = id
		change(b, node(id, "ingress"))
	}
	size := map[bool]int{}
	for _, state := range []swarmv1.TaskState{swarmv1.TaskState_ASSIGNED, running} {
		known := replica{}.catchUp(b, "n0", maxMessage).versions()
		for id, on := range nodeOf {
			one := task(id, on, state, "red")
			one.ServiceId = service
			change(b, one)
		}
		for _, short := range []bool{false, true} {
			updates, _ := b.diff("n0", maps.Clone(known), short)
			size[short] += split(updates, maxMessage)[0].size
		}
	}
	if size[true] > size[false]*45/100 {
		t.Errorf("got %d bytes, and %d without short forms", size[true], size[false])
	}
}

func TestNetworkState_ingressHasNoStartingTasks(t *testing.T) {
	b := stateWith(overlay("ingress"), overlay("red"), node("n1", "ingress"),
		task("starts", "n1", swarmv1.TaskState_STARTING, "ingress", "red"),
		task("runs", "n1", running, "ingress"), leaving(task("stops", "n1", running, "ingress")))
	knows := replica{}.catchUp(b, "n1", maxMessage)
	for _, c := range []struct{ network, task, want string }{
		{"ingress", "starts", ""}, {"red", "starts", "PRESENT"}, {"ingress", "runs", "READY"}, {"ingress", "stops", "PRESENT"},
	} {
		if got := stateOf(knows, c.network, c.task); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
