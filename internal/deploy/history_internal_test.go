package deploy

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/history"
)

func TestHistory_tellsDockersSwarmFromARefusal(t *testing.T) {
	for status, isDocker := range map[int]bool{404: true, 501: true, 403: false, 503: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(server.Close)
		api, err := client.New(client.WithHost("tcp://"+server.Listener.Addr().String()), client.WithAPIVersion("1.44"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := History(t.Context(), skepclient.New(api), "shop"); err == nil || errors.Is(err, ErrNoHistory) != isDocker {
			t.Errorf("status %d: got %v", status, err)
		}
	}
}

func TestIsRecorded_withoutChangesOnlyIfTheHistoryLacksWhatRuns(t *testing.T) {
	for last, want := range map[history.Outcome]bool{
		"": true, history.Failed: true, history.Unfinished: true, history.OK: false, history.RolledBack: false,
	} {
		h := &history.History{}
		if last != "" {
			h.Deploys = []history.Deploy{{Outcome: last}}
		}
		if d := (&Deployment{Plan: &plan.Plan{}, state: &plan.State{History: h}}); d.isRecorded() != want {
			t.Errorf("after %q: got %t", last, !want)
		}
	}
}

func TestWithWayBack_namesARollbackOnlyIfOneWouldHelp(t *testing.T) {
	good := history.Deploy{Number: 1, Outcome: history.OK}
	failed := history.Deploy{Number: 2, Outcome: history.Failed}
	for name, c := range map[string]struct {
		before   *history.History
		restores int
		want     string
	}{
		"without a history": {nil, 0, "failed"},
		"the first deploy":  {&history.History{}, 0, "failed"},
		"a second failure":  {&history.History{Deploys: []history.Deploy{failed, good}}, 0, "failed; to go back, run skep rollback shop --to 1"},
		"a rollback":        {&history.History{Deploys: []history.Deploy{failed, good}}, 1, "failed"},
	} {
		d := &Deployment{Plan: &plan.Plan{Restores: c.restores}, stack: &stack.Stack{Name: "shop"}, state: &plan.State{History: c.before}}
		if got := d.withWayBack(errors.New("failed")).Error(); got != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestOrderOf_keepsTheOrderThatAMigrationImplies(t *testing.T) {
	job := swarm.ServiceSpec{Mode: swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}}
	p := &plan.Plan{Services: []*plan.Service{
		{Name: "db"},
		{Name: "migrate", Spec: job, After: []string{"db"}},
		{Name: "web", After: []string{"migrate"}},
		{Name: "old", Action: plan.Remove},
	}}
	if got := fmt.Sprint(orderOf(p)); got != "map[db:[] web:[db]]" {
		t.Errorf("got %s", got)
	}
}

func TestChangesOf_hasNoValuesAndNoNamesOfVariables(t *testing.T) {
	fields := []plan.Field{{Path: "Args", To: "--password=x"}, {Path: "Env.A", To: "x"}, {Path: "Env.B", To: "x"}}
	changes := changesOf(&plan.Plan{Services: []*plan.Service{{Name: "web", Action: plan.Update, Fields: fields}}})
	if got := strings.Trim(fmt.Sprint(changes), "[]"); got != "update web (Args, Env)" {
		t.Errorf("got %s", got)
	}
}
