package networkdb

import (
	"slices"
	"testing"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestNetworkState_keepsTheNamesOfAServiceWhileItsTasksHaveThem(t *testing.T) {
	first := task("t1", "n1", swarmv1.TaskState_RUNNING, "red", "blue")
	last := task("t2", "n1", swarmv1.TaskState_RUNNING, "red", "blue")
	b := stateWith(node("n1", "red", "blue"), overlay("red"), overlay("blue"), service("web", "red", "blue"), first, last)
	wantAliases := func(network string, want ...string) {
		t.Helper()
		got := itemOf[*skepv1.Balanced](b, "n1", network, "web")
		if !slices.Equal(got.GetAliases(), want) || (got == nil) != (want == nil) {
			t.Errorf("in %s, the service is %v; want the aliases %q", network, got, want)
		}
	}

	updated := service("web", "blue")
	updated.Spec.Task.Networks[0].Aliases = []string{"new"}
	change(b, updated)
	remove(b, first)
	wantAliases("red", "also")
	wantAliases("blue", "also", "new")

	stopping := store.Copy(last)
	stopping.DesiredState = swarmv1.TaskState_SHUTDOWN
	change(b, stopping)
	wantAliases("red")
	wantAliases("blue", "new")
}
