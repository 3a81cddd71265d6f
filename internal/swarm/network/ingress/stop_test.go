package ingress_test

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/network/ingress"
)

func TestPrepareStop_forgetsClosedConnectionsOnceTheKernelSendsNoNewOnes(t *testing.T) {
	var blocked atomic.Bool
	var forgotten []netip.AddrPort
	forwarded := wake.New()
	i, _ := start(t, ingress.Config{
		Forward: func(all map[ingress.Port]ingress.PortTargets) {
			inside := all[tcp].Inside
			blocked.Store(len(inside) == 1 && inside[0].Leaving)
			forwarded.Notify()
		},
		ForgetClosed: func(_ context.Context, targets []netip.AddrPort) error {
			if !blocked.Load() {
				t.Error("the kernel still sends the task new connections")
			}
			forgotten = targets
			return nil
		},
	})
	<-forwarded
	a := task("a", tcp, server(t).Addr())
	i.AddTask(a)
	i.PrepareStop(t.Context(), "a")
	if want := []netip.AddrPort{a.Ports[tcp]}; !slices.Equal(forgotten, want) {
		t.Errorf("forgot the connections to %v, want %v", forgotten, want)
	}
}

func TestPrepareStop_forgetsNothingWhileTheKernelHasTheTargetsOfThePreviousProcess(t *testing.T) {
	i, _ := start(t, ingress.Config{
		AwaitTasks: func(ctx context.Context) { <-ctx.Done() },
		Forward:    func(map[ingress.Port]ingress.PortTargets) {},
		ForgetClosed: func(context.Context, []netip.AddrPort) error {
			t.Error("ForgetClosed was called")
			return nil
		},
	})
	i.AddTask(task("a", tcp, server(t).Addr()))
	i.PrepareStop(t.Context(), "a")
}
