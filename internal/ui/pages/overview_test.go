package pages

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestProblems_theWorstFirst(t *testing.T) {
	var got []string
	for _, p := range problemsOf(shop(time.Now())) {
		got = append(got, fmt.Sprintf("%s %s: %s", p.Name, p.State.Word, p.Summary))
	}
	want := []string{
		"shop-6 down: Node",
		"shop_payments update paused: 1 of 4 tasks updated. 2 of 4 tasks run",
		"shop_search pending: 0 of 3 tasks run",
		"shop_mail degraded: 1 of 2 tasks run",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestProblems_leadToTheStackIfItsDeployIsPaused(t *testing.T) {
	v := shop(time.Now())
	for _, s := range v.Services {
		s.Labels = map[string]string{"skep.compose": "true"}
	}
	for _, p := range problemsOf(v) {
		if p.Paused != (p.Release == "shop") {
			t.Errorf("got %+v", p)
		}
	}
}

// outage returns a swarm whose node n2 is down, with services that depend on it and others that do not.
func outage() *model.View {
	c := newCluster("outage", time.Now())
	up, down := c.node("n1", 2, gib), c.node("n2", 2, gib)
	down.State = "down"
	waits := func(name, message, after string) *model.Service {
		s := c.service(name, name, 1)
		s.Problem, s.Pending, s.Labels["skep.after"] = message, true, after
		c.task(s, 1, nil, "pending", time.Minute).Error = message
		s.Cause = classified(s.Tasks[0]).Cause
		return s
	}
	fails := func(name, after string) {
		s := c.service(name, name, 1)
		s.Problem, s.Labels["skep.after"] = extension.ExitMessage(1, ""), after
		c.task(s, 1, up, "failed", time.Minute)
	}
	waits("api", extension.ServiceWait("service %s", "shop_db").Text, "db")
	fails("blog", "mail")
	waits("db", extension.VolumeWait("data", "", "data on n2; run skep volume give-up data").Text, "")
	waits("egg", extension.ServiceWait("service %s", "shop_hen").Text, "hen")
	waits("front", extension.ServiceWait("service %s", "shop_api").Text, "api")
	waits("hen", extension.ServiceWait("service %s", "shop_egg").Text, "egg")
	fails("mail", "")
	pinned := waits("pinned", extension.NoNodeWait("", "").Text, "")
	lost := c.task(pinned, 1, down, "running", time.Hour)
	lost.Desired, lost.Slot, pinned.Tasks[0].Slot, pinned.Running = "shutdown", 1, 1, 0
	waits("typo", extension.NoNodeWait("", "").Text, "")
	home := &volumestatus.Copy{Node: volumestatus.Node{ID: down.ID, Down: true}}
	c.Volumes = []*model.Volume{{Name: "data", Status: &volumestatus.Volume{Current: home, Services: []string{"shop_db"}}}}
	return c.View
}

func TestProblems_haveCausesAboveTheirSymptoms(t *testing.T) {
	var got []string
	for _, p := range problemsOf(outage()) {
		got = append(got, p.Name+": "+namesOf(p.Symptoms))
	}
	want := []string{"n2: shop_db, shop_pinned, shop_api, shop_front", "shop_mail: ", "shop_blog: ", "shop_typo: ", "shop_hen: shop_egg"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	w := get(t, New(newFakeFeed(outage()), Options{}), "/")
	wantInPage(t, w, http.StatusOK, "5 problems", "shop_db", "waits for data")
	if strings.Contains(w.Body.String(), "give-up") {
		t.Error("the page offers to give up data that returns with its node")
	}
}

func TestOverview_hasTheStacksInTroubleFirst(t *testing.T) {
	v := stackView(manyStacks + 2)
	for i, s := range v.Services {
		s.Stack = fmt.Sprintf("stack%02d", i)
	}
	v.Services[manyStacks+1].Running = 0
	w := get(t, New(newFakeFeed(v), Options{}), "/")
	wantInPage(t, w, http.StatusOK, "/stacks/stack00", "/stacks/"+v.Services[manyStacks+1].Stack, "2 more stacks")
}

func TestProblems_whatIsNone(t *testing.T) {
	for name, s := range map[string]*model.Service{
		"a service without tasks": {Mode: "replicated"},
		"a job that is done":      {Mode: "replicated-job", Completions: 3, Completed: 3},
		"an update that goes on":  {Desired: 2, Running: 2, Update: &model.Update{State: "updating"}},
	} {
		if p, ok := problemOf(s); ok {
			t.Errorf("%s is a problem: %+v", name, p)
		}
	}
}

func TestProblems_ofManyNodesAreOne(t *testing.T) {
	v := large(100, time.Now())
	for _, n := range v.Nodes {
		n.State = "down"
	}
	all := problemsOf(v)
	if len(all) != 1 || all[0].Name != "100 nodes" || all[0].Address != "/nodes?q=down" {
		t.Errorf("%d problems: %+v", len(all), all[0])
	}
}

func TestTopology_seesAnUnevenSpread(t *testing.T) {
	now := time.Now()
	if s := topologyOf(shop(now), now).Spread; !s.Uneven || s.Most != 15 || s.High[0].Name != "shop-2" {
		t.Errorf("the shop is spread evenly: %+v", s)
	}
	even := newCluster("even", now)
	service := even.service("web", "web", 6)
	for i := range 3 {
		n := even.node(fmt.Sprint("n", i), 4, gib)
		even.task(service, i, n, "running", time.Hour)
		even.task(service, i+3, n, "running", time.Hour)
	}
	if s := topologyOf(even.View, now).Spread; s.Uneven || s.Least != 2 || s.Most != 2 {
		t.Errorf("2 tasks on each node: %+v", s)
	}
}

func TestTimeline_isAsLongAsNeeded(t *testing.T) {
	now := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	failures := []time.Time{now.Add(-9 * time.Minute), now.Add(-5 * time.Minute)}
	starts := append([]time.Time{now.Add(-900 * time.Hour), now.Add(-time.Minute)}, failures...)
	s := &model.Service{History: model.History{Starts: starts, Failures: failures}}
	l := timelineOf(s, now)
	if l.Span != "15 minutes" || l.Lanes[1].Total != 3 || l.Lanes[2].Total != 2 {
		t.Errorf("%+v", l)
	}
	s.History = model.History{Starts: starts[:1]}
	if l := timelineOf(s, now); l.Span != "year" || l.Lanes[1].Total != 1 {
		t.Errorf("%+v", l)
	}
	if l := timelineOf(&model.Service{}, now); l != nil {
		t.Errorf("a service without tasks has %+v", l)
	}
}
