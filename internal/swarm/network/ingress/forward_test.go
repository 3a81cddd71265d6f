package ingress_test

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/skep/skep/internal/swarm/network/ingress"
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

func TestChangeRemoteTasks_updatesAPortOnceAndDelaysNoLocalChange(t *testing.T) {
	forwarded := make(chan map[ingress.Port]ingress.PortTargets, 2000)
	i, _ := start(t, ingress.Config{Forward: func(all map[ingress.Port]ingress.PortTargets) { forwarded <- all }})
	<-forwarded
	port := ingress.Port{Network: "sctp", Number: 80}
	add := func(number int, remote bool) {
		to := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(number >> 8), byte(number)}), 80)
		i.AddTask(ingress.Task{
			ID: to.String(), Service: "web", Remote: remote, Ports: map[ingress.Port]netip.AddrPort{port: to},
		})
	}
	i.ChangeRemoteTasks(func() {
		add(0, false)
		if got := (<-forwarded)[port].Outside; len(got) != 1 {
			t.Errorf("got the targets %v, want the local task", got)
		}
		for number := range 1000 {
			add(1+number, true)
		}
	})
	if got := len((<-forwarded)[port].Outside); got != 1001 {
		t.Errorf("the next update has %d targets, want all 1,001", got)
	}
}

func TestSetPublishers_takesAPortFromTheTasksOfItsFormerService(t *testing.T) {
	forwarded := make(chan map[ingress.Port]ingress.PortTargets)
	i, _ := start(t, ingress.Config{Forward: func(all map[ingress.Port]ingress.PortTargets) {
		select {
		case forwarded <- all:
		case <-t.Context().Done():
		}
	}})
	port := ingress.Port{Network: "sctp", Number: 80}
	awaitTargets := func(want int) {
		for all := range forwarded {
			if len(all[port].Outside) == want {
				return
			}
		}
	}
	to := netip.MustParseAddrPort("10.0.0.2:80")
	i.AddTask(ingress.Task{ID: "old", Service: "former", Ports: map[ingress.Port]netip.AddrPort{port: to}})
	awaitTargets(1)
	i.SetPublishers(map[ingress.Port]string{port: "without-tasks"})
	awaitTargets(0)
	i.SetPublishers(map[ingress.Port]string{port: "former"})
	awaitTargets(1)
}
