package actions

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/drainstatus"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const drainN2 = "/actions/node/node2/drain"
const statusOfN2 = drainstatus.Path + "/node2"

// drainPage returns a page with managers that give this answer about a drain of n2.
func drainPage(t *testing.T, answer any) *page {
	all := objects()
	all[statusOfN2] = answer
	return newPage(t, skepView(), all, false)
}

func wantDrained(t *testing.T, p *page, keepData string) {
	t.Helper()
	var spec swarm.NodeSpec
	err := json.Unmarshal(p.docker.body, &spec)
	if err != nil || spec.Availability != swarm.NodeAvailabilityDrain || spec.Labels[skeplabel.KeepData] != keepData {
		t.Errorf("spec is %s, %v", p.docker.body, err)
	}
}

func TestDrain_showsOnlyWhatTheManagersPredict(t *testing.T) {
	p := drainPage(t, drainstatus.Status{Effects: []string{"db.1 moves only with its data"}})
	n2 := p.docker.objects["/nodes/node2"].(swarm.Node)
	n2.Spec.Labels = map[string]string{skeplabel.KeepData: "true"} // of an earlier drain
	p.docker.objects["/nodes/node2"] = n2
	wantText(t, p.get(drainN2), "db.1 moves only with its data")
	wantNoText(t, p.get(drainN2), "Note:")
	p.submit(drainN2)
	wantDrained(t, p, "")
}

func TestDrain_needsConsentToEachRiskAndToKeepData(t *testing.T) {
	status := &drainstatus.Status{Risks: []string{"web.3 would not start again"}, Immovable: []string{"data of db.1 cannot move"}}
	p := drainPage(t, status)
	wantText(t, p.get(drainN2), status.Risks[0], status.Immovable[0])
	wantNothingDone(t, p, p.submit(drainN2, "force", "yes"), http.StatusBadRequest, "nothing was changed")
	wantNothingDone(t, p, p.submit(drainN2, "keep-data", "yes"), http.StatusBadRequest, "nothing was changed")

	form := formOf(p.get(drainN2))
	form.Set("force", "yes")
	form.Set("keep-data", "yes")
	status.Risks = append(status.Risks, "1 of 3 managers are up")
	wantNothingDone(t, p, p.post(drainN2, form), http.StatusConflict, "1 of 3 managers are up")

	p.submit(drainN2, "force", "yes", "keep-data", "yes")
	wantDrained(t, p, "true")
}

func TestDrain_isRefusedIfTheManagersCannotBeAsked(t *testing.T) {
	p := drainPage(t, failure{http.StatusServiceUnavailable, "the leader does not answer"})
	wantRefusals(t, p, map[string]string{"node/node2/drain": "cannot be asked what a drain would do: the leader does not answer"})
}

func TestDrain_listsWhatIsOnTheNodeIfTheManagersPredictNothing(t *testing.T) {
	for name, p := range map[string]*page{
		"Docker":              newPage(t, testView(), objects(), false),
		"without the route":   drainPage(t, failure{http.StatusNotFound, "page not found"}),
		"without the effects": drainPage(t, drainstatus.Status{}),
	} {
		t.Run(name, func(t *testing.T) {
			wantText(t, p.get(drainN2), "do not say what a drain would do", "web.3 and db.4", "db has local volumes on n2: data.",
				"1 container outside of services keeps running.")
			p.submit(drainN2)
			wantDrained(t, p, "")
		})
	}
}
