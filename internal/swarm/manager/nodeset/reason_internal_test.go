package nodeset

import (
	"slices"
	"testing"
)

func TestRefusal_isOutdatedOnceAllNodesWithItsReasonMayHaveChanged(t *testing.T) {
	var r Refusal
	if r.MayBeOutdated(0) || !r.MayBeOutdated(1) {
		t.Error("a refusal without nodes must last exactly until the first change")
	}
	for range 3 {
		for why := unavailable; why < reasons; why++ {
			r.counts[why]++
			most := slices.Max(r.counts[:])
			if !r.MayBeOutdated(most) {
				t.Fatalf("the counts %v are kept after %d changes", r.counts, most)
			}
			if r.MayBeOutdated(most - 1) {
				t.Fatalf("the counts %v are discarded after only %d changes", r.counts, most-1)
			}
		}
	}
}
