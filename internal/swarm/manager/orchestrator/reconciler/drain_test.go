package reconciler

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/longtest"
)

// crowded returns a swarm with all tasks on node a, and an empty node b.
func crowded(t *testing.T, spec *swarmv1.ServiceSpec) *swarm {
	t.Helper()
	w := newSwarm(t, spec, "a")
	w.work()
	w.nodes = append(w.nodes, readyNode("b"))
	return w
}

func shutsDown(stage extension.Shutdown) func(*swarmv1.Node) {
	return func(n *swarmv1.Node) {
		n.Description = &swarmv1.NodeDescription{
			Engine: &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{stage.Plugin()}},
		}
	}
}

// The drain may be a shutdown, an update may begin with it, and leaders fail in the middle of their plans.
func TestDrain_neverExceedsTheParallelism(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		n, config := rapid.IntRange(1, 6).Draw(rt, "replicas"), anyUpdate(rt)
		config.Parallelism = max(config.GetParallelism(), 1)
		o := &randomSwarm{swarm: crowded(t, updating(uint64(n), config)), rt: rt}
		o.changeNode("a", rapid.SampledFrom([]func(*swarmv1.Node){drain, shutsDown(extension.ShutdownMoving)}).Draw(rt, "by"))
		updateAt := rapid.IntRange(-20, 20).Draw(rt, "step of the update")
		may := int(config.GetParallelism())
		if config.GetOrder() == swarmv1.UpdateConfig_START_FIRST {
			may = 0
		}
		for step := range 100 {
			if step == updateAt {
				o.updateSpec(newImage)
			}
			o.applyPartially()
			o.applyFully()
			served := map[uint64]bool{}
			for _, task := range o.tasks {
				if tasks.Serves(task) {
					served[task.GetSlot()] = true
				}
			}
			if n-len(served) > may {
				rt.Fatalf("%d slots do not serve, want at most %d:\n%s", n-len(served), may, o)
			}
			if !o.advance(o.anyTask()) {
				o.now = o.now.Add(time.Second / 2)
			}
		}
		o.workForLong()
		if slices.ContainsFunc(o.tasks, func(t *swarmv1.Task) bool { return tasks.Occupies(t) && t.GetNodeId() == "a" }) {
			rt.Fatalf("the drain does not end:\n%s", o)
		}
	})
}

func TestDrain_waitsForReadinessAndTheDelayWithoutBeginningAnUpdate(t *testing.T) {
	w := crowded(t, updating(2, &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(10)}))
	w.changeNode("a", drain)
	w.says = extension.Awaited.Message()
	w.work()
	w.pass(time.Minute)
	w.says = extension.Ready.Message()
	w.report(w.of(1), stateRunning)
	w.pass(9 * time.Second)
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 b RUNNING/RUNNING", "2 a RUNNING/RUNNING")
	w.pass(2 * time.Second)
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 b RUNNING/RUNNING", "2 a RUNNING/RUNNING", "2 - READY/NEW")
	if status := w.service.GetUpdateStatus(); status != nil {
		t.Errorf("the drain has begun an update: %v", status)
	}
}

func TestDrain_stopsNoReplicaForAReplacementThatIsRejected(t *testing.T) {
	w := crowded(t, replicated(2))
	w.changeNode("a", drain)
	for range 3 {
		w.pass(10 * time.Second)
		w.advance(w.of(1))
		w.report(w.of(1), stateRejected)
	}
	w.settle()
	if w.stopped(w.of(1, "a")) || w.of(2) != w.of(2, "a") {
		t.Errorf("want both replicas to run on, and no replacement of the second:\n%s", w)
	}
}

func TestDrain_stopsReplicasThatFitNowhereAfterTheOthersHaveLeft(t *testing.T) {
	w := crowded(t, replicated(2))
	w.unschedulable, w.otherReplicas = slotsAbove(0), true
	w.changeNode("a", drain)
	w.work()
	w.expect("1 a RUNNING/RUNNING", "1 - READY/PENDING", "2 a RUNNING/RUNNING", "2 - READY/PENDING")
	w.otherReplicas = false
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 - READY/PENDING", "2 a SHUTDOWN/RUNNING", "2 - READY/PENDING")
}

func TestDrain_stopsGlobalServicesLast(t *testing.T) {
	w := newSwarm(t, global(), "a")
	w.work()
	w.otherReplicas = true
	w.changeNode("a", drain)
	w.pass(time.Minute)
	w.expect("0 a RUNNING/RUNNING")
	if w.again.IsZero() {
		t.Error("no further plan would notice that the replicas have left")
	}
	w.otherReplicas = false
	w.settle()
	w.expect("0 a SHUTDOWN/RUNNING")
}

func TestShutdown_stopsAllReplicasWhenTheNodeNoLongerWaits(t *testing.T) {
	w := crowded(t, replicated(2))
	w.changeNode("a", shutsDown(extension.ShutdownMoving))
	w.settle()
	w.changeNode("a", shutsDown(extension.ShutdownStopping))
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 - READY/NEW", "2 a SHUTDOWN/RUNNING", "2 - READY/NEW")
}
