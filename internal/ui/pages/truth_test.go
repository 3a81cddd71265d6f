package pages

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/ui/model"
)

func TestServiceState_saysWhatItsTasksDo(t *testing.T) {
	type service = model.Service
	tasks := func(state, desired, err string) []*model.Task {
		return []*model.Task{{State: state, Desired: desired, Error: err}}
	}
	const job = "replicated-job"
	for _, test := range []struct {
		want string
		s    service
	}{
		{"pending", service{Desired: 1, Problem: "no node", Pending: true, Tasks: tasks("pending", "running", "no node")}},
		{"failing", service{Desired: 1, Problem: "exit 1", Tasks: tasks("ready", "ready", "")}},
		{"ended", service{Desired: 1, Tasks: tasks("complete", "shutdown", "")}},
		{"complete", service{Desired: 1, Finished: 1, Tasks: tasks("complete", "shutdown", "")}},
		{"starting", service{Desired: 1}},
		{"no tasks", service{}},
		{"idle", service{Mode: job, Completions: 1}},
		{"complete", service{Mode: job, Completions: 2, Completed: 2}},
		{"failing", service{Desired: 1, Problem: "exit 1", Tasks: tasks("failed", "shutdown", "exit 1")}},
		{"failing", service{Mode: job, Problem: "exit 1", Tasks: tasks("failed", "shutdown", "exit 1")}},
		{"starting", service{Mode: job, Completions: 2, Completed: 1, Desired: 1, Tasks: tasks("new", "complete", "")}},
	} {
		if got := serviceState(&test.s).State.Word; got != test.want {
			t.Errorf("got %s, want %s for %+v", got, test.want, test.s)
		}
	}
}

func TestProblem_namesANodeThatIsDown(t *testing.T) {
	lost := &model.Task{State: "running", Desired: "running", Node: &model.Node{State: "down"}}
	p, _ := problemOf(&model.Service{Mode: "global", Desired: 2, Running: 1, Tasks: []*model.Task{lost}})
	if !strings.Contains(p.Reason.Sentence, "is down") {
		t.Errorf("got %+v", p)
	}
}

func TestService_ofAJobCountsCompletions(t *testing.T) {
	v := &model.View{Services: []*model.Service{{ID: "s", Mode: "replicated-job", Completed: 2, Completions: 3}}}
	body := get(t, New(newFakeFeed(v), Options{}), "/services/s").Body.String()
	if !strings.Contains(body, "2 <small>of 3") || strings.Contains(body, "of 0") {
		t.Error(body)
	}
}

func TestTimeline_saysWhenItsCountsMayBeTooLow(t *testing.T) {
	now := time.Now()
	ago := func(minutes time.Duration) time.Time { return now.Add(-minutes * time.Minute) }
	for name, test := range map[string]struct {
		created, complete time.Time
		exact             bool
	}{
		"polled":                  {ago(5), time.Time{}, false},
		"watched for a while":     {ago(60), ago(5), false},
		"watched for the span":    {ago(60), ago(20), true},
		"watched since it exists": {ago(4), ago(5), true},
	} {
		history := model.History{Starts: []time.Time{ago(1)}, Complete: test.complete}
		v := &model.View{Services: []*model.Service{{ID: "s", Created: test.created, History: history}}}
		body := get(t, New(newFakeFeed(v), Options{}), "/services/s").Body.String()
		isExact := strings.Contains(body, "Starts <b>1</b>")
		if isExact != test.exact || strings.Contains(body, "have been more") == test.exact {
			t.Errorf("%s:\n%s", name, body)
		}
	}
}

func TestPages_offerOnlyWhatCanSucceed(t *testing.T) {
	node := func(id string, manager, skep bool) *model.Node {
		return &model.Node{ID: id, Manager: manager, Skep: skep, State: "ready", Availability: "drain"}
	}
	v := &model.View{
		Kind:  model.Swarm,
		Nodes: []*model.Node{node("only", true, true), node("worker", false, true), node("engine", false, false)},
		Containers: []*model.Container{
			{ID: "paused", State: "paused"}, {ID: "dead", State: "dead"}, {ID: "exited", State: "exited"},
			{ID: "task", State: "running", Task: "t"}, {ID: "closed", State: "running", Closed: true},
		},
		Networks: []*model.Network{
			{ID: "a", Ingress: true}, {ID: "b", Builtin: true}, {ID: "c", UsedBy: []string{"web"}}, {ID: "d"},
		},
		Volumes: []*model.Volume{{Name: "used", UsedBy: []string{"web"}}, {Name: "n1/free"}},
		Secrets: []*model.Secret{{ID: "used", UsedBy: []string{"web"}}, {ID: "free"}},
	}
	offers := regexp.MustCompile(`href="/(?:actions/\w+/)?([^/"]+/(?:remove|start|stop|promote|demote)|terminal/\w+)`)
	for path, want := range map[string]string{
		"/nodes/only": "", "/nodes/worker": "worker/promote worker/remove", "/nodes/engine": "engine/remove",
		"/containers":      "paused/stop dead/remove exited/start exited/remove terminal/task",
		"/containers/task": "terminal/task", "/containers/paused": "paused/stop paused/remove",
		"/networks": "d/remove", "/volumes": "n1%2Ffree/remove", "/secrets": "free/remove",
	} {
		var got []string
		body := get(t, New(newFakeFeed(v), Options{}), path).Body.String()
		for _, match := range offers.FindAllStringSubmatch(body, -1) {
			got = append(got, match[1])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s offers %q, want %q", path, got, want)
		}
	}
	second, third := node("second", true, true), node("third", true, true)
	v.Nodes, third.Unreachable = append(v.Nodes, second, third), true
	if v.CanDemote(second) || !v.CanDemote(third) {
		t.Error("of three managers, only the one that cannot be reached may be demoted")
	}
}

func TestPages_sayThatSumsCoverOnlyTheStacksOfTheUser(t *testing.T) {
	v := shop(time.Now())
	for _, stacks := range [][]string{nil, {"shop"}} {
		v.User = &access.User{Role: access.Viewer, Stacks: stacks}
		for _, path := range []string{"/", "/nodes", "/nodes/shop-1", "/networks", "/volumes"} {
			body := get(t, New(newFakeFeed(v), Options{}), path).Body.String()
			limited := stacks != nil
			if strings.Contains(body, "only your stacks") != limited || limited && strings.Contains(body, "tasks on a node") {
				t.Errorf("%s for the stacks %q:\n%s", path, stacks, body)
			}
		}
	}
}

func TestPages_highlightTheImageNoticeOfARunningTask(t *testing.T) {
	v := shop(time.Now())
	s := v.Services[0]
	s.Tasks[0].Error, s.ImageNotices = extension.LocalImageNotice("unauthorized"), 1
	classified(s.Tasks[0])
	for _, path := range []string{"/services", "/services/" + s.ID, "/tasks", "/tasks/" + s.Tasks[0].ID} {
		body := get(t, New(newFakeFeed(v), Options{}), path).Body.String()
		if !strings.Contains(body, "own image is used") || strings.Contains(body, "Why it does not run") {
			t.Errorf("%s:\n%s", path, body)
		}
	}
}

func TestOverview_hasExactNumbers(t *testing.T) {
	if got := formatCPUs(0.01 + 0.02); got != "0.03" {
		t.Errorf("0.03 CPUs are shown as %s", got)
	}
}

func TestTask_thatAUserHasStoppedIsNotRed(t *testing.T) {
	task := &model.Task{State: "failed", Error: extension.ExitMessage(143, ""), Stopped: true}
	if got := taskState(task); got != (state{model.Inactive, "stopped"}) {
		t.Errorf("the state is %+v", got)
	}
	if got := why(task); !strings.Contains(got.Sentence, "Restart") || got.Message != "" {
		t.Errorf("the reason is %+v", got)
	}
}
