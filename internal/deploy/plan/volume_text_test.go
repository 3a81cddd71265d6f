package plan_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestString_saysWhatDataTheTasksWillGet(t *testing.T) {
	for state, want := range map[localvolume.State]string{
		localvolume.Placed:    "data is on n1",
		localvolume.GivenUp:   "starts empty",
		localvolume.Missing:   "has vanished from n1",
		localvolume.Ambiguous: "choose a copy",
	} {
		p := plan.Plan{Volumes: []plan.Volume{{Name: "data", Nodes: []string{"n1"}, State: state}}}
		if got := p.String(); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q in it", state, got, want)
		}
	}
}
