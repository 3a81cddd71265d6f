package logapi_test

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/wire"
)

func inStack(stack, name string) string {
	return `{"Name":"` + name + `","Labels":{"com.docker.stack.namespace":"` + stack + `"},` +
		`"TaskTemplate":{"ContainerSpec":{"Image":"busybox"}}}`
}

func wroteIn(service, task, text string) *swarmv1.LogMessage {
	m := wrote(task, text)
	m.Context.ServiceId = service
	return m
}

func wantLines(t *testing.T, lines *json.Decoder, want ...wire.LogLine) {
	t.Helper()
	for _, line := range want {
		var got wire.LogLine
		if line.Error == "" {
			line.Time = time.Unix(1, 5).UTC()
		}
		if err := lines.Decode(&got); err != nil || got != line {
			t.Fatalf("got %+v, %v; want %+v", got, err, line)
		}
	}
}

func TestMergedLogs_nameEachTaskAndEndWithWhatIsMissing(t *testing.T) {
	d := openWithSwarm(t)
	web, agent := d.create(inStack("shop", "shop_web")), d.create(inStack("tools", "tools_agent"))
	d.create(inStack("tools", "tools_other"))
	d.create(strings.Replace(inStack("shop", "shop_quiet"), `"ContainerSpec"`, `"LogDriver":{"Name":"none"},"ContainerSpec"`, 1))
	d.addNode("n2", "second")
	d.addTask("replica", web, func(task *swarmv1.Task) { task.Slot = 3 })
	d.addTask("global", agent, func(task *swarmv1.Task) { task.Slot, task.NodeId = 0, "n2" })
	d.node.SetOutput(func(r *swarmv1.SubscribeLogsRequest, reader logReader) error {
		if got := r.GetSelector().GetServiceIds(); len(got) != 2 || !slices.Contains(got, web) || !slices.Contains(got, agent) {
			t.Errorf("the subscription has the services %q", got)
		}
		_ = reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{
			wroteIn(web, "replica", "a long "), wroteIn(agent, "global", "one\r\n"), wroteIn(web, "replica", "line\n"),
			wroteIn(web, "0123456789abcdef", "of a removed task\n"),
		}})
		return status.Error(codes.Unknown, "node n3 is not available")
	})
	_, answer := d.Call("GET", "/skep/logs?stack=shop&service=tools_agent", nil)
	wantLines(t, json.NewDecoder(strings.NewReader(answer)),
		wire.LogLine{Service: "tools_agent", Task: "second", Text: "one"},
		wire.LogLine{Service: "shop_web", Task: "3", Text: "a long line"},
		wire.LogLine{Service: "shop_web", Task: "0123456789ab", Text: "of a removed task"},
		wire.LogLine{Error: "node n3 is not available"})
	d.Want("GET", "/skep/logs?stack=bank", nil, 404, message("no such stack or service with a log"))
	d.Want("GET", "/skep/logs", nil, 404, message("no such stack or service with a log"))
}

func TestMergedLogs_continueAtTheirPositionsWithANewService(t *testing.T) {
	d := openWithSwarm(t)
	web := d.create(inStack("shop", "shop_web"))
	d.node.SetOutput(func(r *swarmv1.SubscribeLogsRequest, reader logReader) error {
		positions := &swarmv1.LogCheckpoint{Tasks: map[string]*swarmv1.LogPosition{"old": {}}}
		if services := r.GetSelector().GetServiceIds(); len(services) > 1 {
			if r.GetResume().GetTasks()["old"] == nil {
				t.Error("the second subscription lacks the positions of the first")
			}
			return reader.Send(&swarmv1.SubscribeLogsMessage{
				Messages: []*swarmv1.LogMessage{wroteIn(services[1], "new", "second\n")}, Checkpoint: positions,
			})
		}
		_ = reader.Send(&swarmv1.SubscribeLogsMessage{Messages: []*swarmv1.LogMessage{wroteIn(web, "old", "first\n")}, Checkpoint: positions})
		<-reader.Context().Done()
		return reader.Context().Err()
	})
	answer := d.Do(t.Context(), "GET", "/skep/logs?stack=shop&follow=1", nil)
	defer answer.Body.Close()
	lines := json.NewDecoder(answer.Body)
	wantLines(t, lines, wire.LogLine{Service: "shop_web", Task: "old", Text: "first"})
	d.create(inStack("shop", "shop_db"))
	wantLines(t, lines, wire.LogLine{Service: "shop_db", Task: "new", Text: "second"})
	if rest, err := io.ReadAll(answer.Body); err != nil || strings.TrimSpace(string(rest)) != "" {
		t.Errorf("the log ends with %q, %v", rest, err)
	}
}
