package pages

import (
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestEvents_ofTheContainersOfTasksNeedAFilter(t *testing.T) {
	v := stackView(1)
	v.Events = []*model.Event{
		{Kind: "container", Action: "kill", Service: "web"}, {Kind: "task", Action: "failed", Service: "web"},
		{Kind: "container", Action: "die", Name: "standalone"},
	}
	h := New(newFakeFeed(v), Options{})
	w := get(t, h, "/events")
	wantInPage(t, w, http.StatusOK, "task failed", "container die", "1 row about the containers of tasks")
	wantNotInPage(t, w, "container kill")
	wantInPage(t, get(t, h, "/events?q=container"), http.StatusOK, "container kill")
}

func TestEvents_nameAFailover(t *testing.T) {
	now := time.Now()
	v, s := protectedShop()
	s.Stacks[0].History.Events = []history.Event{{Kind: history.Failover, Time: now, From: "n1", To: "n2"}}
	v.Volumes = []*model.Volume{{Name: "db", Status: &volumestatus.Volume{Stack: "shop"}}}
	v.Events = []*model.Event{
		{Time: now, Kind: "volume", Action: "use", Name: "db"}, {Time: now, Kind: "volume", Action: "give-up", Name: "db"},
	}
	h := withStatus(t, v, s, nil)
	w := get(t, h, "/events")
	wantInPage(t, w, http.StatusOK, "volume failover", "from n1 to n2; no write was lost")
	wantNotInPage(t, w, "give-up", "volume use")

	for _, e := range v.Events {
		e.Time = now.Add(time.Minute) // a user has chosen another copy
	}
	wantInPage(t, get(t, h, "/events"), http.StatusOK, "volume give-up", "volume use")
}
