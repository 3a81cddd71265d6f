package build_test

import (
	"slices"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/router/build"
	"github.com/skep/skep/internal/multiengine/router/image"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// harness is a server with the build and image routes over fake engines.
type harness struct {
	*routertest.Harness
	t *testing.T
}

func open(t *testing.T, engines ...*enginetest.Engine) *harness {
	t.Helper()
	return serve(t, enginetest.Cluster(t, multiengine.Config{}, engines...))
}

func serve(t *testing.T, c *multiengine.Cluster) *harness {
	t.Helper()
	return &harness{routertest.Open(t, dockerapi.Options{APIVersion: c.APIVersion}, build.New(c), image.New(c)), t}
}

func wantNames(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}
