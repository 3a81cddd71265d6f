package model_test

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/volume"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestModel_showsTheStatusesOfVolumesIfTheManagerHasThem(t *testing.T) {
	f := shop(t)
	f.volumes, f.watch = []volume.Volume{{Name: "pages", Driver: "local"}}, make(chan string, 1)
	f.watch <- `{"Complete":true}`
	feed := f.follow()
	v := await(t, feed, func(v *model.View) bool { return len(v.Volumes) == 1 })
	if v.TracksVolumes || v.Volumes[0].Status != nil || v.Problem != "" {
		t.Errorf("without the route: got %+v", v)
	}

	f.set(func() {
		f.statuses = []volumestatus.Volume{
			{Name: "data", State: localvolume.Missing, Services: []string{"db"}}, {Name: "pages", State: localvolume.Placed},
		}
	})
	f.send(events.Message{Type: events.VolumeEventType, Action: "move-failed", Scope: "swarm", Actor: events.Actor{
		ID: "pages", Attributes: map[string]string{"name": "pages", "from": "n1", "to": "n2", "error": "full"},
	}})
	v = await(t, feed, func(v *model.View) bool {
		return v.TracksVolumes && len(v.Events) == 1 && v.SupportsSnapshots && v.Snapshots.Stacks["shop"].ID == "a"
	})
	all := v.Volumes
	if len(all) != 2 || !slices.Equal(all[0].UsedBy, []string{"db"}) || all[1].Status.State != localvolume.Placed {
		t.Errorf("got the volumes %+v", v.Volumes)
	}
	if got := v.Events[0].Detail; got != "n1 → n2: full" {
		t.Errorf("the event's detail is %q", got)
	}
}
