package swarmengine

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/docker/engine"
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
