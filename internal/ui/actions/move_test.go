package actions

import (
	"net/http"
	"slices"
	"testing"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

// movePage has the volume data of db on n2. Only n3 can take it.
func movePage(t *testing.T, change func(*volumestatus.Volume, *model.View)) *page {
	view, all := skepView(), objects()
	view.TracksVolumes = true
	view.Nodes[0].Availability = "pause"
	view.Nodes = append(view.Nodes, &model.Node{ID: "node3", Name: "n3", State: "ready", Availability: "active"})
	v := &volumestatus.Volume{
		Name: "data", State: localvolume.Placed, Services: []string{"db"},
		Current: &volumestatus.Copy{Node: volumestatus.Node{ID: "node2", Hostname: "n2"}},
	}
	change(v, view)
	all["/skep/volumes/data"] = v
	return newPage(t, view, all, false)
}

func TestMove_offersTheNodesThatCanTakeTheVolume(t *testing.T) {
	const path = "/actions/volume/data/move"
	p := movePage(t, func(*volumestatus.Volume, *model.View) {})
	wantText(t, p.get(path), "The tasks of db that mount it stop")
	wantNothingDone(t, p, p.submit(path, "node", "node1"), http.StatusBadRequest, "choose another one")
	p.submit(path, "node", "node3")
	if !slices.Equal(p.docker.calls, []string{"POST /skep/volumes/data/move?node=node3&replace=false"}) {
		t.Errorf("requests are %q", p.docker.calls)
	}
	p.docker.refuse = "node n3 does not meet the constraints of service db"
	wantText(t, p.submit(path, "node", "node3"), p.docker.refuse)
}

func TestMove_refusesWhatCannotSucceed(t *testing.T) {
	for reason, change := range map[string]func(*volumestatus.Volume, *model.View){
		"which is down":     func(v *volumestatus.Volume, _ *model.View) { v.Current.Node.Down = true },
		"containers first":  func(v *volumestatus.Volume, _ *model.View) { v.Current.Containers = []string{"tool"} },
		"it is untracked":   func(v *volumestatus.Volume, _ *model.View) { v.State = volumestatus.Untracked },
		"is being moved":    func(v *volumestatus.Volume, _ *model.View) { v.Move = &volumestatus.Move{} },
		"No other node can": func(_ *volumestatus.Volume, view *model.View) { view.Nodes[2].Availability = "drain" },
		"run skep daemon":   func(_ *volumestatus.Volume, view *model.View) { view.TracksVolumes = false },
	} {
		wantRefusals(t, movePage(t, change), map[string]string{"volume/data/move": reason})
	}
	p := movePage(t, func(_ *volumestatus.Volume, view *model.View) { asDeployer(view) })
	wantNothingDone(t, p, p.submit("/actions/volume/data/move"), http.StatusForbidden, "needs the role admin")
}

func TestCancelMove(t *testing.T) {
	const action = "volume/data/cancel-move"
	p := movePage(t, func(*volumestatus.Volume, *model.View) {})
	wantRefusals(t, p, map[string]string{action: "is not being moved"})
	move := &volumestatus.Move{ID: "m1", Automatic: true}
	p = movePage(t, func(v *volumestatus.Volume, _ *model.View) { v.Move = move })
	wantDialogs(t, p, map[string][]string{action: {"The data stays on n2.", "it is tried again"}})
	wantRequests(t, p, map[string]string{action: "POST /skep/volumes/data/cancel-move?"})
}
