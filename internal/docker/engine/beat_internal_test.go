package engine

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skep/skep/internal/testing/longtest"
)

// Probes of many engines come together, and never later than promised.
func TestAlignToGrid_endsOnTheGridAndNotLater(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		began := time.Unix(0, rapid.Int64Range(0, 1<<61).Draw(t, "began"))
		d := time.Duration(rapid.Int64Range(1, int64(time.Minute)).Draw(t, "d"))
		got := alignToGrid(began, d)
		if got > d || d-got >= probeGrid {
			t.Errorf("alignToGrid(%[2]s, %[1]s) = %[3]s, want at most %[4]s less", d, began, got, probeGrid)
		}
		if d >= 10*probeGrid && began.Add(got).UnixNano()%int64(probeGrid) != 0 || d < 10*probeGrid && got != d {
			t.Errorf("a delay of %s from %s doesn't end on the grid", got, began)
		}
	})
}
