package serviceimage_test

import (
	"testing"

	"github.com/skep/skep/internal/swarm/api/serviceimage"
)

func TestResolve_keepsTheImageOnRequestAlthoughTasksAreReplaced(t *testing.T) {
	old := spec("app:1")
	world{held: built("first")}.resolve(t, serviceimage.Request{Spec: old})
	for keeps, want := range map[bool]string{true: "first", false: "second"} {
		next := spec("app:1", withEnv)
		world{held: built("second")}.resolve(t,
			serviceimage.Request{Spec: next, Old: old, ServiceID: "web", KeepsImage: keeps})
		if got := meaning(next); got != want {
			t.Errorf("with KeepsImage %t the image is %q, want %q", keeps, got, want)
		}
	}
}

// A manager's engine that has just lost power would delay the request by seconds.
func TestResolve_asksNoEngineToScaleAService(t *testing.T) {
	old := spec("app:1")
	world{held: built("first")}.resolve(t, serviceimage.Request{Spec: old})
	w := world{held: built("second"), onRefresh: func() { t.Error("the engines were asked") }}
	if warning := w.resolve(t, serviceimage.Request{Spec: spec("app:1"), Old: old, ServiceID: "web"}); warning == "" {
		t.Error("no warning of the newer image")
	}
}
