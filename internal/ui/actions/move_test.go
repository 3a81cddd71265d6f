package actions

import (
	"net/http"
	"slices"
	"strings"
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

func TestMove_deletesLostWritesOnlyAfterTheUserHasReadThat(t *testing.T) {
	const path = "/actions/volume/data/move"
	former := []*volumestatus.Copy{{Node: volumestatus.Node{ID: "node3", Hostname: "n3"}, Origin: localvolume.Abandoned, HasLostWrites: true}}
	for name, change := range map[string]func(*volumestatus.Volume, *model.View){
		"data": func(v *volumestatus.Volume, _ *model.View) { v.Copies = former },
		"files": func(v *volumestatus.Volume, view *model.View) {
			v.Stack = "shop"
			view.Volumes = []*model.Volume{{Status: &volumestatus.Volume{Name: "files", Stack: "shop", Copies: former}}}
		},
	} {
		p := movePage(t, change)
		w := p.get(path)
		wantText(t, w, "n3 ("+volumestatus.LostWrites, "even if it "+volumestatus.LostWrites)
		if _, options, _ := strings.Cut(w.Body.String(), "<option"); !strings.HasPrefix(options, ` value=""`) {
			t.Errorf("the first option is %.60s", options)
		}
		wantNothingDone(t, p, p.submit(path), http.StatusBadRequest, "choose a node")
		wantNothingDone(t, p, p.submit(path, "node", "node3", "replace", "yes"), http.StatusOK, "copy of "+name+" "+volumestatus.LostWrites)
	}
}

func TestMove_saysThatOtherDataOnTheTargetUndoesIt(t *testing.T) {
	p := movePage(t, func(v *volumestatus.Volume, _ *model.View) {
		v.Unrecorded = []*volumestatus.Copy{{Node: volumestatus.Node{ID: "node3", Hostname: "n3"}}}
	})
	wantNothingDone(t, p, p.submit("/actions/volume/data/move", "node", "node3"), http.StatusOK, "the move will be undone")
}
