package builds_test

import (
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCancelBuild_reachesTheEnginesThatMayRunIt(t *testing.T) {
	for name, tc := range map[string]struct {
		id     string
		before func(engines []*enginetest.Engine)
		asked  []string
		fails  bool
	}{
		"its engine":                        {id: "known", asked: []string{"n2"}},
		"all, for another manager's build":  {id: "other", asked: []string{"n1", "n2", "n3"}},
		"not only those that refuse":        {id: "other", before: refuse(1), asked: []string{"n1", "n2", "n3"}},
		"none that agrees":                  {id: "other", before: refuse(3), asked: []string{"n1", "n2", "n3"}, fails: true},
		"its engine, whose error is given":  {id: "known", before: refuse(3), asked: []string{"n2"}, fails: true},
		"none, if the request has no build": {fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			defer mustPlace(t, c, `buildid=known&buildargs={"constraint:node":"=n2"}`).Release()
			if tc.before != nil {
				tc.before(engines)
			}
			err := c.Builds.CancelBuild(t.Context(), url.Values{"id": {tc.id}}, apiversion.Version{})
			var asked []string
			for _, e := range engines {
				if len(e.Requests("POST /build/cancel?id="+tc.id)) == 1 {
					asked = append(asked, e.Name())
				}
			}
			if !slices.Equal(asked, tc.asked) || (err != nil) != tc.fails {
				t.Errorf("asked %v, %v", asked, err)
			}
		})
	}
}

// refuse makes the first n engines refuse to cancel builds.
func refuse(n int) func([]*enginetest.Engine) {
	return func(engines []*enginetest.Engine) {
		for _, e := range engines[:n] {
			e.Fail("POST", "/build/cancel", http.StatusInternalServerError, "not now")
		}
	}
}

func TestCancelBuild_withoutEngines(t *testing.T) {
	engine := enginetest.Start(t, enginetest.Config{})
	c := enginetest.Cluster(t, clustertest.Fast(), engine)
	engine.Down()
	enginetest.WaitUnhealthy(t, c, 1)
	if err := c.Builds.CancelBuild(t.Context(), url.Values{"id": {"b"}}, apiversion.Version{}); !errdefs.IsUnavailable(err) {
		t.Errorf("error %v", err)
	}
}
