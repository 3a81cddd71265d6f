package state_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestAPIVersion_isTheNewestThatAllEnginesAreKnownToHave(t *testing.T) {
	for want, versions := range map[string][]string{
		"1.51": nil, "1.56": {"1.57", "1.99"}, "1.52": {"1.56", "1.52"}, "1.41": {"1.41", "1.56"},
	} {
		var engines []*enginetest.Engine
		for _, v := range versions {
			engines = append(engines, enginetest.Start(t, enginetest.Config{Name: "n" + v, API: v}))
		}
		if got := enginetest.Cluster(t, multiengine.Config{}, engines...).APIVersion().String(); got != want {
			t.Errorf("with the engines %q: got %s, want %s", versions, got, want)
		}
	}
}
