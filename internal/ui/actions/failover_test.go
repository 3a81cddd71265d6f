package actions

import (
	"testing"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestFailOver_statesItsConsequence(t *testing.T) {
	const action = "stack/shop/failover"
	pageWith := func(kind volumestatus.WayKind) *page {
		return movePage(t, func(v *volumestatus.Volume, view *model.View) {
			v.Stack = "shop"
			v.Current.Node.Down = true
			v.Ways = volumestatus.Ways{{Kind: kind, Text: "lose an hour"}}
			v.Standby = &volumestatus.Standby{}
			view.Volumes = []*model.Volume{{Status: v}}
		})
	}
	wantDialogs(t, pageWith(volumestatus.Failover), map[string][]string{action: {"will lose an hour", "Make sure that n2 is off"}})
	wantRefusals(t, pageWith(volumestatus.GiveUp), map[string]string{action: "a complete standby"})
}
