package swarmengine

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/labelset"
)

func TestSilentEngines_namesANodeThatWasNeverReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, _ := startVolumes(t)
		got := silentEngines([]*engine.Engine{v.engineAt("node://id1"), v.engineAt("node://id2")}, v.directory)
		if len(got) != 1 || !strings.Contains(got[0], "do not answer: n2. This manager has not reached them") {
			t.Errorf("got %q", got)
		}
	})
}

func TestPausedAmong_namesOnlyPausedTasks(t *testing.T) {
	task, paused := labelset.Of(map[string]string{"com.docker.swarm.task": ""}), engine.ContainerState{Paused: true}
	got := pausedAmong([]*engine.Container{
		{Names: []string{"web.1"}, Labels: task, State: paused},
		{Names: []string{"web.2"}, Labels: task},
		{Names: []string{"users"}, State: paused},
	})
	if !slices.Equal(got, []string{"web.1"}) {
		t.Errorf("got %q", got)
	}
}
