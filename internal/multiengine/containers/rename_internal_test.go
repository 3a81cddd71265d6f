package containers

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

func TestFormerNames_expire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f formerNames
		named := func(name string) *state.Container {
			return &state.Container{Container: &engine.Container{Names: []string{name}}}
		}
		first, second := named("web"), named("web")
		f.add(first)
		f.add(second)
		if f.last("web") != second || f.last("db") != nil {
			t.Error("the last one of the name is not found")
		}
		time.Sleep(replaceWithin)
		if f.last("web") != nil {
			t.Error("it is found too late")
		}
		f.add(first)
		for i := range maxFormerNames {
			f.add(named(strconv.Itoa(i)))
		}
		if f.last("web") != nil || len(f.names) != maxFormerNames {
			t.Errorf("%d names are kept", len(f.names))
		}
	})
}
