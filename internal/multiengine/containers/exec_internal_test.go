package containers

import (
	"fmt"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
)

func TestExecIndex_evictsTheOldestFirst(t *testing.T) {
	x := newExecIndex()
	first, second := new(engine.Engine), new(engine.Engine)
	for i := range maxExecs + 10 {
		x.put(fmt.Sprint(i), first)
	}
	x.put(fmt.Sprint(maxExecs), second) // already known: it is updated and takes no new entry
	if len(x.engines) != maxExecs || x.engines["9"] != nil || x.engines["10"] != first || x.engines[fmt.Sprint(maxExecs)] != second {
		t.Errorf("%d are remembered", len(x.engines))
	}
}
