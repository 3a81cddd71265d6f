package ingress_test

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/skep/skep/internal/swarm/agent/ingress"
)

func TestForward_isNotCalledBeforeAllTasksAreKnown(t *testing.T) {
	known, forwarded := make(chan struct{}), make(chan map[ingress.Port]ingress.PortTargets, 10)
	i, _ := start(t, ingress.Config{
		AwaitTasks: func(ctx context.Context) {
			select {
			case <-known:
			case <-ctx.Done():
			}
		},
		Forward: func(all map[ingress.Port]ingress.PortTargets) { forwarded <- all },
	})
	i.AddTask(task("first", ingress.Port{Network: "sctp", Number: 80}, server(t).Addr()))
	i.AddTask(task("second", ingress.Port{Network: "sctp", Number: 81}, server(t).Addr()))
	if len(forwarded) > 0 {
		t.Error("Forward was called before AwaitTasks returned")
	}
	close(known)
	if ports := slices.Collect(maps.Keys(<-forwarded)); len(ports) != 2 {
		t.Errorf("the first call of Forward got the ports %v, want both", ports)
	}
}
