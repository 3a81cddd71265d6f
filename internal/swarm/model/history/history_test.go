package history_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/history"
)

// historyOf returns the history after deploys such as "ok failed ok>1". The last one is a rollback to deploy 1.
func historyOf(deploys string) (h history.History) {
	for i, word := range strings.Fields(deploys) {
		outcome, target, _ := strings.Cut(word, ">")
		d := history.Deploy{Number: i + 1, Outcome: history.Outcome(strings.ReplaceAll(outcome, "-", " "))}
		d.Restores, _ = strconv.Atoi(target)
		h.Deploys = slices.Insert(h.Deploys, 0, d)
		expired := h.Expired()
		h.Deploys = slices.DeleteFunc(h.Deploys, func(d history.Deploy) bool { return slices.Contains(expired, d.Number) })
	}
	return h
}

func TestPrevious_isTheLastGoodDeployBeforeWhatTheStackRuns(t *testing.T) {
	for deploys, want := range map[string]int{
		"":                             0,
		"ok":                           0,
		"failed":                       0,
		"ok ok ok":                     2,
		"ok failed ok":                 1,
		"ok ok failed":                 2,
		"ok ok unfinished rolled-back": 2,
		"ok ok rolled-back":            1,
		"ok ok ok ok>2":                1,
		"ok ok ok ok>2 ok>1":           0,
		"ok ok ok failed>2":            2,
		"ok ok ok failed>2 failed":     2,
		"ok ok ok ok>2 failed":         4,
		"ok ok ok ok>2 ok":             4,
		"ok ok ok ok>2 ok ok>4":        0, // deploy 1 has expired, and 3 was left
		"ok ok failed ok>2 ok ok>4":    1,
		"ok ok ok ok>1 ok>3":           2,
	} {
		if got := historyOf(deploys).Previous(); got != want {
			t.Errorf("after %q: got %d, want %d", deploys, got, want)
		}
	}
}

func TestExpired_keepsGoodDeploysWhateverFailsLater(t *testing.T) {
	for deploys, want := range map[string][]int{
		"ok ok ok ok ok ok ok":                                     {7, 6, 5, 4, 3},
		"ok ok ok ok ok unfinished>1":                              {6, 5, 4, 3, 2, 1},
		"ok ok failed failed unfinished failed rolled-back failed": {8, 7, 6, 5, 4, 2, 1},
	} {
		var got []int
		for _, d := range historyOf(deploys).Deploys {
			got = append(got, d.Number)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %q: got %v, want %v", deploys, got, want)
		}
	}
}

func TestDecode_readsVersion1(t *testing.T) {
	const stored = `{"Number":3,"Time":"2027-01-02T03:04:05Z","User":"ci","Outcome":"ok","Restores":1,"Later":true,` +
		`"Services":[{"Spec":"CgUKA3dlYg==","After":["db"]}],"Networks":{"n":"front"},"Versions":{"s":7}}`
	r, err := history.Decode(&swarmv1.Resource{Payload: &anypb.Any{Value: []byte(stored)}})
	if err != nil {
		t.Fatal(err)
	}
	payload, err := r.Payload()
	if got := string(payload.GetValue()); err != nil || got != strings.Replace(stored, `"Later":true,`, "", 1) {
		t.Errorf("got %s, %v", got, err)
	}
	if name := r.Services[0].Spec.GetAnnotations().GetName(); name != "web" {
		t.Errorf("the service has the name %q", name)
	}
}

func TestLines_showTheChangesOfAFailedDeployAsAPlan(t *testing.T) {
	changes := []history.Change{{Service: "shop_web", Action: "create"}}
	for outcome, want := range map[history.Outcome]string{history.OK: "create shop_web", history.Failed: "planned: create shop_web"} {
		if got := (history.Deploy{Outcome: outcome, Changes: changes}).Lines(); len(got) != 1 || got[0] != want {
			t.Errorf("%s: got %q, want %q", outcome, got, want)
		}
	}
}
