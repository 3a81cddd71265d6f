package images_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

// threeTags returns engines of which n1 has app:1, n2 app:2 and n3 app:3.
func threeTags(t *testing.T) []*enginetest.Engine {
	engines := enginetest.StartMany(t, 3)
	for i, tag := range []string{"app:1", "app:2", "app:3"} {
		engines[i].AddImage(enginetest.Image{Tags: []string{tag}})
	}
	return engines
}

// pushAll pushes the repository app, and returns the pushes as NODE=TAG.
func pushAll(t *testing.T, c *multiengine.Cluster, engines []*enginetest.Engine) (pushes []string, err error) {
	err = c.Images.Push(t.Context(), "app", images.PushOptions{Version: c.APIVersion()}, clustertest.Discard)
	for _, e := range engines {
		for _, request := range e.Requests("POST /images/app/push") {
			_, tag, _ := strings.Cut(request, "?tag")
			pushes = append(pushes, e.Name()+tag)
		}
	}
	return pushes, err
}

// A notice would not do, because docker push --quiet hides it. app:0 was pulled, so the registry has it.
func TestPush_failsIfItLeavesOutATagOfAWorker(t *testing.T) {
	engines := threeTags(t)
	engines[2].AddImage(enginetest.Image{Tags: []string{"app:0"}, Digests: []string{"app@" + imageID("d")}})
	c := (&clustertest.Swarm{Managers: []string{"n1", "n2"}}).Manage(t, multiengine.Config{}, engines...)
	pushes, err := pushAll(t, c, engines)
	if !slices.Equal(pushes, []string{"n1=1", "n2=2"}) {
		t.Errorf("pushed %v", pushes)
	}
	if !errdefs.IsFailedPrecondition(err) || !strings.HasPrefix(err.Error(), "only workers have app:3, so") {
		t.Errorf("got %v", err)
	}
}

func TestPush_pushesNothingWhileATagIsUnreachable(t *testing.T) {
	engines := threeTags(t)
	c := threeManagers().Manage(t, clustertest.Fast(), engines...)
	engines[2].Down()
	enginetest.Eventually(t, "two engines answer", func() bool { return len(c.Answering()) == 2 })
	pushes, err := pushAll(t, c, engines)
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "app:3 is only on node n3") || len(pushes) > 0 {
		t.Errorf("pushed %v, %v", pushes, err)
	}
}

func TestPush_failsWithATag(t *testing.T) {
	engines := threeTags(t)
	engines[1].Handle(http.MethodPost, "/images/app/push", clustertest.Respond(`{"errorDetail":{"message":"denied"}}`))
	c := threeManagers().Manage(t, multiengine.Config{}, engines...)
	pushes, err := pushAll(t, c, engines)
	if err == nil || err.Error() != "denied" || !slices.Equal(pushes, []string{"n1=1", "n2=2"}) {
		t.Errorf("pushed %v, %v", pushes, err)
	}
}
