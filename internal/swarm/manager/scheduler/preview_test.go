package scheduler_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/drain"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func preview(v *store.View) scheduler.Preview {
	return scheduler.New(scheduler.Config{}).Preview(v, time.Now())
}

// wantFit compares nodes with lines of the form "NAME ROOM; NEEDS: HAS".
func wantFit(t *testing.T, nodes []fit.Node, want ...string) {
	t.Helper()
	var got []string
	for _, n := range nodes {
		line := fmt.Sprint(n.Name, " ", n.Room)
		for _, l := range n.Lacks {
			line += "; " + l.Needs + ": " + l.Has
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// createDatabase creates the service db with one replica, and its data on node a.
func (s *swarm) createDatabase(gigabytes int64) {
	s.do(func(tx *store.Tx) error {
		home := localvolume.Node{ID: "a", Hostname: "a"}
		return records.Put(tx, &localvolume.Record{Name: "data", State: localvolume.Placed, Node: home, Owner: "db"})
	})
	spec := mounting("data", "")
	spec.Resources = reserving(gigabytes).GetResources()
	all := service("db", 1, spec)
	all[0].(*swarmv1.Service).Spec.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}}
	s.create(all...)
}

func TestPreview_namesAllThatEachNodeLacks(t *testing.T) {
	spec := reserving(4)
	spec.Placement = &swarmv1.Placement{Constraints: []string{"node.labels.disk == ssd"}, MaxReplicas: 1}
	s := newSwarm(t, ready("a", label("disk", "ssd")), ready("b", label("disk", "hdd"), memory(2)),
		ready("c", available(swarmv1.NodeSpec_PAUSE)))
	s.create(service("web", 2, spec)...)
	v := s.settled()
	wantFit(t, preview(v).Fit(v.Services.Get("web"), v.Tasks.Get("web.1")))
	wantFit(t, preview(v).Fit(v.Services.Get("web"), v.Tasks.Get("web.2")),
		"a 0; at most 1 per node: 1 already",
		"b 0; node.labels.disk==ssd: hdd; 4GiB of memory: 2GiB of 2GiB unreserved",
		"c 0; an active node: pause; node.labels.disk==ssd: not set")
}

func TestPreview_examinesOnlyAPreassignedNode(t *testing.T) {
	all := service("agent", 1, reserving(4))
	all[1].(*swarmv1.Task).NodeId = "b"
	v := newSwarm(t, append(all, ready("a"), ready("b", memory(2)))...).settled()
	wantFit(t, preview(v).Fit(v.Services.Get("agent"), v.Tasks.Get("agent.1")), "b 0; 4GiB of memory: 2GiB of 2GiB unreserved")
}

func TestPreview_countsContainersOutsideTheSwarm(t *testing.T) {
	v := newSwarm(t, append(service("web", 0, reserving(2)), ready("a"), ready("b"))...).settled()
	others := &otherContainers{held: map[string]*nodeset.Allocation{"a": {Memory: 5 << 30}}}
	p := scheduler.New(scheduler.Config{Others: others}).Preview(v, time.Now())
	wantFit(t, p.FitAnother(v.Services.Get("web")), "a 1", "b 4")
}

func TestPreview_bindsOnlyTheFirstReplicaToItsData(t *testing.T) {
	s := newSwarm(t, ready("a", memory(2)), ready("b"))
	s.createDatabase(4)
	v := s.settled()
	const tooSmall = "a 0; 4GiB of memory: 2GiB of 2GiB unreserved"
	wantFit(t, preview(v).Fit(v.Services.Get("db"), v.Tasks.Get("db.1")), tooSmall, "b 0; the data of data: it is on a")
	wantFit(t, preview(v).FitAnother(v.Services.Get("db")), tooSmall, "b 2")
}

func TestPreview_countsTheTasksThatOtherReservationsLeaveWaiting(t *testing.T) {
	s := newSwarm(t, ready("a", memory(2)), ready("b"))
	s.createDatabase(2)
	s.settled()
	s.create(service("web", 3, reserving(1))...)
	v := s.settled()
	for _, c := range []struct {
		service   string
		gigabytes int64
		want      int
	}{{"db", 2, 0}, {"db", 3, 1}, {"web", 2, 0}, {"web", 4, 1}, {"web", 9, 3}} {
		if got := preview(v).WaitingWith(v.Services.Get(c.service), 0, c.gigabytes<<30); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestPreview_givesTheRoomOfOtherNodesToOneDrainedReplicaOnly(t *testing.T) {
	s := newSwarm(t, ready("a"))
	s.createDatabase(1)
	s.create(service("web", 2, reserving(3))...)
	s.create(service("once", 1, &swarmv1.TaskSpec{Restart: &swarmv1.RestartPolicy{}})...)
	loose := service("loose", 1, mounting("data", ""))
	loose[0].(*swarmv1.Service).Spec.Annotations.Labels = map[string]string{"skep.volume-policy": "leave"}
	s.create(loose...)
	s.settled()
	s.create(ready("b", memory(4)))
	for keepData, db := range map[bool]string{
		false: "db.1 moves only with its data, and is down during the copy: data",
		true:  "db.1 stops, and waits for the node with its data: data",
	} {
		v := s.View()
		got := drain.Effects(v, localvolume.Settings{}, "a", keepData, preview(v).Relocate)
		want := []string{
			db, "loose.1 moves to another node, without its data in data", "once.1 stops", "web.1 moves to another node",
			"web.2 has to wait, because no other node can take it now",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPreview_relocatesAReplicaWithThePresentSpecOfItsService(t *testing.T) {
	all := service("web", 1, reserving(1))
	all[0].(*swarmv1.Service).Spec.Task = reserving(9)
	v := newSwarm(t, append(all, ready("a"), ready("b"))...).settled()
	if preview(v).Relocate(v.Tasks.Get("web.1")) {
		t.Error("9 GiB fit on a node with 8 GiB")
	}
}

func TestPreview_givesTheLastPlaceToTheReplicaWithData(t *testing.T) {
	s := newSwarm(t, ready("a"))
	s.create(service("app", 1, reserving(3))...)
	s.settled()
	s.createDatabase(3)
	s.settled()
	s.create(ready("b", memory(4)))
	v := s.View()
	got := drain.Effects(v, localvolume.Settings{}, "a", false, preview(v).Relocate)
	if len(got) != 2 || !strings.HasPrefix(got[0], "app.1 has to wait") || !strings.HasPrefix(got[1], "db.1 moves") {
		t.Errorf("got %q", got)
	}
}
