package extension_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestShownUpdateStatus_addsTheLastScaling(t *testing.T) {
	const completed, paused = swarmv1.UpdateStatus_COMPLETED, swarmv1.UpdateStatus_PAUSED
	scaling := &swarmv1.Scaling{Message: extension.ScalingMessage(2, 3, "load")}
	for _, c := range []struct {
		stored  *swarmv1.UpdateStatus
		state   swarmv1.UpdateStatus_UpdateState
		message string
	}{
		{nil, completed, "scaled from 2 to 3 replicas: load"},
		{&swarmv1.UpdateStatus{State: paused, Message: "paused"}, paused, "paused; scaled from 2 to 3 replicas: load"},
		{&swarmv1.UpdateStatus{State: completed, Message: "scaled from 1 to 2"}, completed, scaling.GetMessage()},
	} {
		before := c.stored.GetMessage()
		got := extension.ShownUpdateStatus(&swarmv1.Service{UpdateStatus: c.stored, LastScaling: scaling})
		if got.GetState() != c.state || got.GetMessage() != c.message || c.stored.GetMessage() != before {
			t.Errorf("%v: got %v, want %v %q", c.stored, got, c.state, c.message)
		}
	}
}
