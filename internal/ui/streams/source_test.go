package streams

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/ui/model"
)

func TestDownNodes_areThoseWithLinesOfTheLog(t *testing.T) {
	view := &model.View{Services: []*model.Service{{ID: "web", Tasks: []*model.Task{
		{ID: "a", Container: "1", Node: &model.Node{Name: "n1", State: "ready"}},
		{ID: "b", Container: "2", Node: &model.Node{Name: "n2", State: "down"}},
		{ID: "c", Node: &model.Node{Name: "n3", State: "down"}},
	}}}}
	web := &taskNames{service: "web"}
	for log, want := range map[*source]string{
		{names: web}: "n2", {parts: []*source{{names: web}, {names: web}}}: "n2", {names: web, task: "a"}: "", {}: "",
	} {
		if got := strings.Join(log.downNodes(view), " "); got != want {
			t.Errorf("%+v: got %q, want %q", log, got, want)
		}
	}
}
