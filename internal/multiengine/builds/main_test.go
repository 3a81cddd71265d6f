package builds_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/leaktest"
)

// No goroutine may be left after the tests.
func TestMain(m *testing.M) { leaktest.Main(m) }

// sorted runs a cluster, and returns when its engines are in the order of their names, which
// is shortly after they are healthy.
func sorted(t *testing.T, cfg multiengine.Config, engines ...*enginetest.Engine) *multiengine.Cluster {
	t.Helper()
	c := enginetest.Cluster(t, cfg, engines...)
	enginetest.Eventually(t, "the engines are sorted", func() bool {
		return slices.IsSortedFunc(c.Engines(), func(a, b *engine.Engine) int { return strings.Compare(a.Name(), b.Name()) })
	})
	return c
}
