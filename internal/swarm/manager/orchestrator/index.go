package orchestrator

import (
	"slices"
	"strconv"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Keys of the index entries in which the orchestrator keeps state on tasks, for the next leader.
// They are stored, so the names must not change.
const (
	// The task ended so early that it counts as a failure of the update. This is stored because the
	// running time of an ended task cannot be computed later, and several such failures may be
	// needed to stop the update.
	indexUpdateFailed = "skep.update"
	// The number of restarts of the slot since it got the current spec.
	indexRestarts = "skep.restarts"
	// The number of consecutive tasks before this one that ended early.
	indexEarlyEnds = "skep.vain"
)

// withIndex returns a copy of the annotations with one more index entry.
func withIndex(a *swarmv1.Annotations, key, value string) *swarmv1.Annotations {
	return &swarmv1.Annotations{
		Name: a.GetName(), Labels: a.GetLabels(),
		Indices: append(slices.Clip(a.GetIndices()), &swarmv1.IndexEntry{Key: key, Val: value}),
	}
}

// indexCount returns the number in an index entry; 0 if there is none.
func indexCount(t *swarmv1.Task, key string) uint64 {
	n, _ := strconv.ParseUint(indexValue(t, key), 10, 64)
	return n
}

// indexValue returns the value of an index entry; "" if there is none.
func indexValue(t *swarmv1.Task, key string) string {
	for _, e := range t.GetAnnotations().GetIndices() {
		if e.GetKey() == key {
			return e.GetVal()
		}
	}
	return ""
}
