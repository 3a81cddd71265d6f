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
