package scheduler

import (
	"context"
	"sync"

	"github.com/skep/skep/internal/swarm/manager/nodeset"
)

// Others reports the resources of containers that are not tasks, such as those of docker run.
type Others interface {
	// Held returns these resources by node ID, and a channel that is closed at the next change. The
	// map and its values are immutable: a change creates new ones.
	Held() (byNode map[string]*nodeset.Allocation, changed <-chan struct{})
}

// noOthers is the default Others. It reports no resources.
type noOthers struct{}

func (noOthers) Held() (map[string]*nodeset.Allocation, <-chan struct{}) { return nil, nil }

// setNonTaskClaims updates the nodes' allocations to match the latest result of [Others.Held].
func (cs *clusterState) setNonTaskClaims(held map[string]*nodeset.Allocation) {
	for id, before := range cs.nonTaskClaims {
		if held[id] != before {
			cs.nodes.Release(id, *before)
		}
	}
	for id, now := range held {
		if cs.nonTaskClaims[id] != now {
			cs.nodes.Allocate(id, *now)
		}
	}
	cs.nonTaskClaims = held
}

// untilChange returns a copy of ctx that is also canceled when changed is closed. The caller must
// call stop.
func untilChange(ctx context.Context, changed <-chan struct{}) (_ context.Context, stop func()) {
	if changed == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	waiting.Go(func() {
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, func() { cancel(); waiting.Wait() }
}
