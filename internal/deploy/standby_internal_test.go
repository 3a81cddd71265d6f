package deploy

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func TestProgressOf_awaitsOnlyWhatSkepIsAtWorkOn(t *testing.T) {
	threatened := func(o forecast.Obstacle) *forecast.Stack {
		return &forecast.Stack{Name: "shop", AsksForFailover: true, Losses: []forecast.Loss{{Outcome: forecast.StaysDown, Obstacle: &o}}}
	}
	safe := &forecast.Stack{Name: "shop", AsksForFailover: true}
	synced := time.Now()
	for name, c := range map[string]struct {
		standby          volumestatus.Standby
		answer           *forecast.Stack
		isAwaited, lacks bool
	}{
		"it has the release":   {standby: volumestatus.Standby{Time: synced}, answer: safe},
		"it lacks the release": {standby: volumestatus.Standby{Time: synced, LacksRelease: true}, answer: safe, isAwaited: true, lacks: true},
		"its sync fails":       {standby: volumestatus.Standby{Time: synced, LacksRelease: true, Problem: "full"}, answer: safe, lacks: true},
		"an image is copied":   {answer: threatened(forecast.Obstacle{Cause: forecast.NoImage, IsPending: true}), isAwaited: true},
		"a user must act":      {answer: threatened(forecast.Obstacle{Cause: forecast.NoNode})},
		"an older leader":      {standby: volumestatus.Standby{}},
	} {
		v := volumestatus.Volume{Name: "data", Stack: "shop", Services: []string{"db"}, Standby: &c.standby, Forecast: c.answer}
		got := progressOf([]volumestatus.Volume{v}, "shop")
		if (got.awaited != "") != c.isAwaited || (got.lacking != "") != c.lacks {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
