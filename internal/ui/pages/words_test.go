package pages

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/ui/model"
)

func TestWords(t *testing.T) {
	for i, tc := range []struct{ got, want string }{
		{age(-time.Hour), "<1m"}, // the machine's clock is ahead
		{age(59 * time.Minute), "59m"},
		{age(47 * time.Hour), "47h"},
		{age(48 * time.Hour), "2d"},
		{count(1234567), "1,234,567"},
		{count(-12), "-12"},
		{plural(1, "task", "tasks"), "1 task"},
		{formatCPUs(31904), "31,904"},
		{shortImage("web@sha256:0123456789abcdef"), "web@sha256:0123456789ab"},
		{shortImage("host:5000/web:1@sha256:0123456789"), "host:5000/web:1"},
		{shortImage(""), ""},
	} {
		if tc.got != tc.want {
			t.Errorf("row %d: got %q, want %q", i, tc.got, tc.want)
		}
	}
}

func TestContainerState(t *testing.T) {
	for status, want := range map[string]state{
		"Up 3 hours":             {model.Healthy, "running"},
		"Up 3 hours (healthy)":   {model.Healthy, "running (healthy)"},
		"Up 3 hours (unhealthy)": {model.Failed, "running (unhealthy)"},
		"":                       {model.Healthy, "running"},
	} {
		if got := containerState(&model.Container{State: "running", Status: status}); got != want {
			t.Errorf("%q is shown as %v", status, got)
		}
	}
	if got := containerState(&model.Container{State: "exited", Status: "Exited (137) 2 hours ago"}); got.Word != "exited (137)" {
		t.Errorf("a container that was killed is shown as %v", got)
	}
}

func TestWhy(t *testing.T) {
	for _, tc := range []struct {
		name string
		task model.Task
		want reason
	}{
		{"nothing is wrong with a running task", model.Task{State: "running", Message: "started"}, reason{}},
		{"nor with one that was stopped", model.Task{State: "shutdown", Message: "shutdown"}, reason{}},
		{
			"the scheduler has no node", model.Task{State: "pending", Error: "no suitable node (unsupported platform on 2 nodes)"},
			reason{"The image is not made for the platform of any node.", "no suitable node (unsupported platform on 2 nodes)"},
		},
		{
			"a special reason comes before a general one", model.Task{State: "rejected", Error: "No such image: web:2"},
			reason{"The node cannot get the image. Check its name and tag, and whether nodes may pull it.", "No such image: web:2"},
		},
		{"the program has ended", model.Task{State: "failed", Error: "task: non-zero exit (3)"}, reason{"The program ended with the error 3. Its logs should say why.", "task: non-zero exit (3)"}},
		{
			"a cause comes before the exit code",
			model.Task{State: "failed", Error: extension.ExitMessage(137, extension.MessageUnhealthy)},
			reason{extension.Explain(swarmv1.Cause_UNHEALTHY), "task: non-zero exit (137): dockerexec: unhealthy container"},
		},
		{"only the code is known", model.Task{State: "failed", ExitCode: 127}, reason{"A command is not in the image.", ""}},
		{"an unknown message stays as it is", model.Task{State: "failed", Error: "<b>odd</b>"}, reason{"", "<b>odd</b>"}},
		{"a step that takes time", model.Task{State: "preparing", Message: "preparing"}, reason{"The node pulls the image and creates the container.", ""}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if diff := cmp.Diff(tc.want, why(classified(&tc.task))); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestSentences_explainEveryCause(t *testing.T) {
	for number := range swarmv1.Cause_Kind_name {
		cause := swarmv1.Cause_Kind(number)
		needsNone := cause <= swarmv1.Cause_OTHER || cause == swarmv1.Cause_EVICTED || cause == swarmv1.Cause_NOT_LISTENING_YET
		if extension.Explain(cause) == "" && !needsNone {
			t.Errorf("cause %s has no sentence: add one to explain.go", cause)
		}
	}
}

func TestExplainNode_usesNoSentenceAboutTasks(t *testing.T) {
	if explainNode(&model.Node{Silent: true}) == "" {
		t.Error("missed heartbeats are not explained")
	}
	if got := explainNode(&model.Node{Message: "dial tcp 10.0.0.2:2375: connect: network is unreachable"}); got != "" {
		t.Errorf("an unreachable engine is explained by %q", got)
	}
}
