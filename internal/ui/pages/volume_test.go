package pages

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestPlaceOf_saysWhereTheDataIs(t *testing.T) {
	type status = volumestatus.Volume
	n1, n2 := volumestatus.Node{Hostname: "n1"}, volumestatus.Node{Hostname: "n2"}
	current, lost := &volumestatus.Copy{Node: n1}, &volumestatus.Copy{Node: volumestatus.Node{ID: "n3", Down: true}}
	ways := volumestatus.Ways{{Text: "wait"}}
	for want, s := range map[string]*status{
		"|||":       nil,
		"n1, n2|||": {State: volumestatus.Untracked, Unrecorded: []*volumestatus.Copy{current, {Node: n2}}},
		"n1|current||n2 (older, left by a move)": {
			State: localvolume.Placed, Current: current, Copies: []*volumestatus.Copy{{Node: n2, Origin: localvolume.Moved}},
		},
		"n1|moving|To n2: 25% copied.|": {
			State: localvolume.Placed, Current: current,
			Move: &volumestatus.Move{To: n2, Phase: localvolume.Copying, Copied: 1, Size: 4},
		},
		"n1|current|The move to n2 was undone: full|": {
			State: localvolume.Placed, Current: current, LastMove: &volumestatus.MoveResult{To: n2, Error: "full"},
		},
		"n1|standby stale|The data is current, but there is no standby yet: full.|": {
			State: localvolume.Placed, Current: current, Standby: &volumestatus.Standby{Stale: true, Problem: "full"},
		},
		"n3|node down|You can wait|":                                      {State: localvolume.Placed, Current: lost, Ways: ways},
		"n1|missing|The volume has vanished from its node. You can wait|": {State: localvolume.Missing, Current: current, Ways: ways},
	} {
		p := placeOf(&model.Volume{Status: s})
		if got := strings.Join([]string{p.Node, p.State.Word, p.Sentence, strings.Join(p.Copies, ", ")}, "|"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVolumes_haveStatesOnlyIfTheManagersTrackThem(t *testing.T) {
	v := shop(time.Now())
	v.Volumes[0].Status = &volumestatus.Volume{State: localvolume.GivenUp}
	for _, tracks := range []bool{false, true} {
		v.TracksVolumes = tracks
		body := get(t, New(newFakeFeed(v), Options{}), "/volumes").Body.String()
		if strings.Contains(body, "Other copies") != tracks || strings.Contains(body, "given up") != tracks {
			t.Errorf("tracks volumes: %v, got\n%s", tracks, body)
		}
	}
}

func TestProblems_ofServicesBeginWithReplicasThatWaitForTheirData(t *testing.T) {
	v, message := shop(time.Now()), extension.VolumeWait("data", "", "data on n2, which is down").Text
	v.Services = append(v.Services, &model.Service{
		Name: "queue", Desired: 4, Running: 1, Problem: extension.NoNodeWait("", "").Text,
		Tasks: []*model.Task{
			classified(&model.Task{Name: "queue.1", State: "pending", Desired: "shutdown", Error: extension.VolumeWait("old", "", "old").Text}),
			classified(&model.Task{Name: "queue.2", State: "pending", Desired: "running", Error: message}),
		},
	})
	p := problemsOf(v)[1] // after the node that is down
	if p.Name != "queue" || p.State.Word != "waits for data" || p.Reason.Message != "queue.2 "+message {
		t.Errorf("the first problem of a service is %+v", p)
	}
}

func TestVolumes_offerToMoveADirectoryButNotToRemoveIt(t *testing.T) {
	for name, want := range map[string]bool{"data": true, "/srv/db": false} {
		v := shop(time.Now())
		status := &volumestatus.Volume{Name: name, State: localvolume.Placed, Current: &volumestatus.Copy{}}
		v.TracksVolumes, v.Volumes = true, []*model.Volume{{Name: name, Status: status}}
		body := get(t, New(newFakeFeed(v), Options{}), "/volumes").Body.String()
		if strings.Contains(body, "/remove?") != want || !strings.Contains(body, url.PathEscape(name)+"/move") {
			t.Errorf("%s:\n%s", name, body)
		}
	}
}

func TestPages_highlightTheDataNoticeOfARunningTask(t *testing.T) {
	v := shop(time.Now())
	s := v.Services[0]
	s.Tasks[0].Error, s.DataNotices = extension.ImageVolumeNotice([]string{"/db"}), 1
	classified(s.Tasks[0])
	for _, path := range []string{"/services", "/services/" + s.ID, "/tasks", "/tasks/" + s.Tasks[0].ID} {
		body := get(t, New(newFakeFeed(v), Options{}), path).Body.String()
		if !strings.Contains(body, dataAtRisk) || strings.Contains(body, "Why it does not run") {
			t.Errorf("%s:\n%s", path, body)
		}
	}
}

func TestStacks_showTheirHomeAndStandby(t *testing.T) {
	v, home := stackView(1), &volumestatus.Copy{Node: volumestatus.Node{Hostname: "n2"}}
	data := &volumestatus.Volume{Name: "shop_db", Stack: "shop", Current: home, Services: []string{"shop_s0"}}
	v.TracksVolumes, v.Volumes = true, []*model.Volume{{Status: data}}
	wantInPage(t, get(t, New(newFakeFeed(v), Options{}), "/stacks/shop"), http.StatusOK, ">none<", ">n2<")

	home.Node.Down = true
	data.Standby = &volumestatus.Standby{Node: &volumestatus.Node{Hostname: "n3"}, Time: time.Now()}
	for _, c := range []struct {
		kind   volumestatus.WayKind
		role   access.Role
		copied string
		want   bool
	}{
		{volumestatus.Failover, access.Admin, "/srv", true},
		{volumestatus.Failover, access.Deployer, "shop_db", true},
		{volumestatus.Failover, access.Deployer, "/srv", false},
		{volumestatus.Failover, access.Viewer, "shop_db", false},
		{volumestatus.GiveUp, access.Admin, "shop_db", false},
	} {
		data.Ways, data.Standby.Volumes, v.User = volumestatus.Ways{{Kind: c.kind}}, []string{c.copied}, &access.User{Role: c.role}
		wantInPage(t, get(t, New(newFakeFeed(v), Options{}), "/stacks/shop"), http.StatusOK, ">Standby<", "old, on n3")
		for _, path := range []string{"/", "/stacks", "/stacks/shop"} {
			w := get(t, New(newFakeFeed(v), Options{}), path)
			if strings.Contains(w.Body.String(), "/shop/failover") != c.want {
				t.Errorf("%s, %+v:\n%s", path, c, w.Body)
			}
		}
	}
}

func TestVolumes_showFailoverAuto(t *testing.T) {
	v := stackView(1)
	v.TracksVolumes = true
	for _, isAuto := range []bool{true, false} {
		v.Volumes = []*model.Volume{{Status: &volumestatus.Volume{
			Name: "shop_db", Stack: "shop", Current: &volumestatus.Copy{}, Services: []string{"shop_s0"},
			Standby: &volumestatus.Standby{Node: &volumestatus.Node{Hostname: "n3"}, Time: time.Now(), FailsOver: isAuto},
		}}}
		if page := get(t, New(newFakeFeed(v), Options{}), "/volumes").Body.String(); strings.Contains(page, ", failover auto") != isAuto {
			t.Errorf("want %t:\n%s", isAuto, page)
		}
	}
}

func TestStacks_haveNoVerdictWithoutAStatus(t *testing.T) {
	v := stackView(1)
	v.TracksVolumes = true
	v.Snapshots.Stacks = map[string]snapshot.Status{"shop": {Due: time.Now()}}
	v.Volumes = []*model.Volume{{Status: &volumestatus.Volume{
		Name: "shop_db", Stack: "shop", Current: &volumestatus.Copy{}, Services: []string{"shop_s0"},
		Standby: &volumestatus.Standby{Node: &volumestatus.Node{Hostname: "n3"}, Time: time.Now(), FailsOver: true},
	}}}
	for _, path := range []string{"/", "/stacks", "/stacks/shop"} {
		wantNotInPage(t, get(t, New(newFakeFeed(v), Options{}), path), "failover auto", "none yet", "If its home dies")
	}
}
