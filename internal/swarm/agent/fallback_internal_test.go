package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

func TestFallbackHeartbeats_areSentOnlyWhileOverdueAndNotForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var races atomic.Int32
		a := New(Config{Race: func(context.Context, func(context.Context, *grpc.ClientConn) error) { races.Add(1) }})
		go a.sendFallbackHeartbeats(t.Context())
		for range 5 {
			a.contact.record(contact{at: time.Now(), period: time.Second})
			time.Sleep(time.Second)
		}
		if races.Load() != 0 {
			t.Fatal("sent although the session's heartbeats were answered")
		}
		time.Sleep(time.Second)
		if races.Load() == 0 {
			t.Fatal("not sent within two periods")
		}
		time.Sleep(fallbackLimit)
		before := races.Load()
		time.Sleep(time.Minute)
		if races.Load() != before {
			t.Error("still sent after the limit")
		}
	})
}

// Managers that answer late must not get more and more handshakes from all nodes.
func TestFallbackHeartbeats_areRareInALargerSwarm(t *testing.T) {
	for size, want := range map[int]int32{5: 20, 900: fallbackBurst + 2} {
		synctest.Test(t, func(t *testing.T) {
			var races atomic.Int32
			a := New(Config{Race: func(context.Context, func(context.Context, *grpc.ClientConn) error) { races.Add(1) }})
			a.contact.record(contact{at: time.Now(), period: 2 * time.Second, swarmSize: size})
			go a.sendFallbackHeartbeats(t.Context())
			for range 10 {
				time.Sleep(4500 * time.Millisecond)
				a.contact.record(contact{at: time.Now(), period: 2 * time.Second, swarmSize: size})
			}
			if got := races.Load(); size < 10 && got != want || got > want {
				t.Errorf("a node of %d has sent %d rounds for 10 late heartbeats, want %d", size, got, want)
			}
		})
	}
}
