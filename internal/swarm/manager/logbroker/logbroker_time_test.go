package logbroker_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/swarm/manager/logbroker"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestSubscribeLogs_timesOutOnNodesThatDoNotRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, task("absent", "n0", running), task("silent", "n1", running))
		b, stop := lead(t, s)
		defer stop()
		began := time.Now()
		reader := read(t, b, web, nil)
		<-listen(t, b, "n1").sent
		_, err := texts(reader)
		if took := time.Since(began); status.Code(err) != codes.Unknown || took > time.Minute {
			t.Errorf("the reader got %v after %v", err, took)
		}
	})
}

func TestSubscribeLogs_endsWhenNothingIsLeftToFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, task("a", "n0", running))
		b, stop := lead(t, s)
		defer stop()
		reader := read(t, b, web, follow)
		id := connect(t, b, "n0").finish().next().request.GetId()
		time.Sleep(time.Hour)
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Services.Get("web")) })
		time.Sleep(time.Hour)
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("a")) })
		p := publish(t, b, "n0")
		p.say <- lines(id, line("a", "n0", "the last words", 1))
		if got, err := texts(reader); err != nil || len(got) != 1 {
			t.Errorf("the reader got %q, %v", got, err)
		}
	})
}

func TestPublishLogs_waitsForAPausedReaderUntilATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, stop := lead(t, swarm(t, task("a", "n0", running)))
		defer stop()
		n0 := listen(t, b, "n0")
		reader := read(t, b, web, nil)
		id := (<-n0.sent).GetId()
		p := publish(t, b, "n0")
		text := string(bytes.Repeat([]byte("x"), 100<<10))
		said, total := 0, 100
		go func() {
			for ; said < total; said++ {
				select {
				case p.say <- lines(id, line("a", "n0", text, 1)):
				case <-p.ctx.Done():
					return
				}
			}
		}()
		time.Sleep(9 * time.Minute)
		synctest.Wait()
		if said > 30 {
			t.Errorf("%d lines of 100 KiB are buffered for the paused reader, want at most 30", said)
		}
		read := 0
		for range 2 {
			read += len((<-reader.sent).GetMessages())
			time.Sleep(9 * time.Minute)
		}
		if read == 0 || len(p.ended) != 0 {
			t.Error("the subscription ended although the client reads")
		}
		time.Sleep(2 * time.Minute)
		if err := <-p.ended; status.Code(err) != codes.NotFound {
			t.Errorf("the node's call ended with %v, want NotFound", err)
		}
		if _, err := texts(reader); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("the reader's call ended with %v, want ResourceExhausted", err)
		}
	})
}

func TestListenSubscriptions_waitsForANewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := logbroker.New(logbroker.Config{Store: swarm(t, task("a", "n0", running))})
		if err := <-listen(t, b, "n0").ended; status.Code(err) != codes.Aborted {
			t.Errorf("without a leader the call ended with %v, want Aborted", err)
		}
		early := listen(t, b, "n0")
		time.Sleep(time.Second)
		stop := run(t, b)
		reader := read(t, b, web, nil)
		<-early.sent
		reader.hangUp()
		<-early.sent // the end of the subscription
		stop()
		if err := <-early.ended; status.Code(err) != codes.Aborted {
			t.Errorf("after the loss of leadership the call ended with %v, want Aborted", err)
		}
	})
}
