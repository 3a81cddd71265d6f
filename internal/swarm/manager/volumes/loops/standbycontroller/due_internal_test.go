package standbycontroller

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestUntilDue_checksThePathsOfNewDataAtOnce(t *testing.T) {
	now := time.Now()
	p := &datagroup.Protection{Group: new(datagroup.Group), Interval: time.Hour}
	stepWith := func(tokens map[string]string) step {
		return step{action: provide, protection: p, standby: &localvolume.Standby{Time: now, Images: p.Images(), Tokens: tokens}}
	}
	previous := job{step: stepWith(map[string]string{"data": "t1"}), began: now}
	if wait := (Controller{}).untilDue(previous.step, previous, now); wait != time.Hour {
		t.Errorf("the same data is checked again after %s", wait)
	}
	if wait := (Controller{}).untilDue(stepWith(map[string]string{"data": "t1", "/srv/uploads": "t2"}), previous, now); wait > 0 {
		t.Errorf("a new path is checked only after %s", wait)
	}
}
