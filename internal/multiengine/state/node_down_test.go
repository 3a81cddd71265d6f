package state_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestNodeThatIsDown_isProbedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		engines := enginetest.StartMany(t, 1)
		c := enginetest.Cluster(t, multiengine.Config{
			Swarm: &clustertest.Swarm{}, ProbeInterval: time.Hour,
			NodeAttributes: func(string) *state.NodeAttributes { return &state.NodeAttributes{Down: down.Load()} },
		}, engines...)
		engines[0].Freeze()
		down.Store(true)
		c.NodeAttributesChanged(engines[0].Address())
		time.Sleep(10 * time.Second)
		if got := c.Engines()[0].State(); got != engine.Unhealthy {
			t.Errorf("the engine is %s, want it unhealthy", got)
		}
	})
}
