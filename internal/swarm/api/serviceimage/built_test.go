package serviceimage_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/api/serviceimage"
)

func TestResolve_warnsIfANewBuildCannotBeKept(t *testing.T) {
	w := world{held: built("one"), keepErr: errors.New("n1 does not answer")}
	old := spec("app")
	if got := w.resolve(t, serviceimage.Request{Spec: old}); !strings.Contains(got, "next build of app may delete") {
		t.Errorf("for a new service, got the warnings %q", got)
	}
	if got := w.resolve(t, serviceimage.Request{Spec: spec("app", withEnv), Old: old}); got != "" {
		t.Errorf("for an update with the same image, got the warnings %q", got)
	}
	again := serviceimage.Request{Spec: spec("app"), Old: old, LookedUp: true}
	if got := w.resolve(t, again); !strings.Contains(got, "docker service update --image app web") {
		t.Errorf("for an update that names the image again, got the warnings %q", got)
	}
}

type hangingRegistry struct{}

func (hangingRegistry) Digest(ctx context.Context, _, _ string) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

func TestResolve_takesABuildSoonIfItsRegistryHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := world{held: built("one")}
		w.held.MayBePushed = true
		r := serviceimage.Resolver{Registry: hangingRegistry{}, Engines: w}
		s, began := spec("team/app"), time.Now()
		warnings := r.Resolve(t.Context(), serviceimage.Request{Spec: s})
		if took := time.Since(began); meaning(s) != "one" || len(warnings) > 0 || took != 5*time.Second {
			t.Errorf("got the image %q and the warnings %q after %v, want the build after 5s", meaning(s), warnings, took)
		}
	})
}

func TestResolve_keepsTheImageOfAnAmbiguousNameAndSaysSo(t *testing.T) {
	old, next := spec("app"), spec("app", forced)
	world{held: built("one")}.resolve(t, serviceimage.Request{Spec: old})
	w := world{held: built("two")}
	w.held.Doubt = errors.New("it is ambiguous")
	for _, req := range []serviceimage.Request{{Spec: spec("app")}, {Spec: next, Old: old}} {
		if got := w.resolve(t, req); !strings.Contains(got, "ambiguous") {
			t.Errorf("got the warnings %q", got)
		}
	}
	if meaning(next) != "one" {
		t.Errorf("the update has got the image %q", meaning(next))
	}
}
