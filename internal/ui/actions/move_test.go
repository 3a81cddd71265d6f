package actions

import (
	"net/http"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

// movePage has the volume data of db on n2. n1 does not meet db's constraints, n3 does, and n4 lacks skep.
func movePage(t *testing.T, change func(*volumestatus.Volume, *model.View)) *page {
	view, all := skepView(), objects()
	view.TracksVolumes = true
	for _, n := range []string{"3", "4"} {
		node := &model.Node{ID: "node" + n, Name: "n" + n, State: "ready", Availability: "active"}
		view.Nodes = append(view.Nodes, node)
	}
	var nodes []swarm.Node
	for _, n := range view.Nodes[:3] {
		node := swarm.Node{ID: n.ID}
		node.Description.Engine.Plugins = []swarm.PluginDescription{{Type: "Volume moves", Name: "skep"}}
		nodes = append(nodes, node)
	}
	all["/services"].([]swarm.Service)[1].Spec.TaskTemplate.Placement.Constraints = []string{"node.role==worker"}
	v := &volumestatus.Volume{
		Name: "data", State: localvolume.Placed, Services: []string{"db"},
		Current: &volumestatus.Copy{Node: volumestatus.Node{ID: "node2", Hostname: "n2"}},
	}
	change(v, view)
	all["/nodes"], all["/skep/volumes/data"] = nodes, v
	return newPage(t, view, all, false)
}

func TestMove_offersTheNodesThatCanTakeTheVolume(t *testing.T) {
	const path = "/actions/volume/data/move"
	p := movePage(t, func(*volumestatus.Volume, *model.View) {})
	wantText(t, p.get(path), "The tasks of db that mount it stop",
		"It cannot go to n1 (does not meet the constraints of db) and n4 (cannot copy volumes).")
	wantNothingDone(t, p, p.submit(path, "node", "node1"), http.StatusBadRequest, "choose another one")
	p.submit(path, "node", "node3")
	if !slices.Equal(p.docker.calls, []string{"POST /skep/volumes/data/move?node=node3&replace=false"}) {
		t.Errorf("requests are %q", p.docker.calls)
	}
}

func TestMove_refusesWhatCannotSucceed(t *testing.T) {
	for reason, change := range map[string]func(*volumestatus.Volume, *model.View){
		"which is down":       func(v *volumestatus.Volume, _ *model.View) { v.Current.Node.Down = true },
		"containers first":    func(v *volumestatus.Volume, _ *model.View) { v.Current.Containers = []string{"tool"} },
		"it is untracked":     func(v *volumestatus.Volume, _ *model.View) { v.State = volumestatus.Untracked },
		"is being moved":      func(v *volumestatus.Volume, _ *model.View) { v.Move = &volumestatus.Move{} },
		"n3 (takes no tasks)": func(_ *volumestatus.Volume, view *model.View) { view.Nodes[2].Availability = "drain" },
		"run skep daemon":     func(_ *volumestatus.Volume, view *model.View) { view.TracksVolumes = false },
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
