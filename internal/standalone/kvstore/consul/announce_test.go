package consul_test

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/skep/skep/internal/standalone/kvstore"
	"github.com/skep/skep/internal/standalone/kvstore/consul/consultest"
)

func TestAnnounce_keyExpiresAfterTheLastAnnouncement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, fake(t, consultest.Options{}))
		announce(t, s, "nodes/a:1", "a:1", 20*time.Second)
		time.Sleep(15 * time.Second)
		announce(t, s, "nodes/a:1", "a:1", 20*time.Second)
		time.Sleep(19 * time.Second)
		expect(t, "after 19 s", list(t, s), "nodes/a:1=a:1")
		time.Sleep(2 * time.Second)
		expect(t, "after 21 s", list(t, s), "")
		announce(t, s, "nodes/a:1", "a:1", 20*time.Second)
		expect(t, "announced again", list(t, s), "nodes/a:1=a:1")
	})
}

func TestAnnounce_repeatedIsTwoReadsAndNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		s := open(t, f)
		announce(t, s, "nodes/a:1", "a:1", 180*time.Second)
		news := s.Watch(t.Context(), "nodes", time.Second)
		<-news
		synctest.Wait()
		f.Requests()
		for range 10 {
			time.Sleep(60 * time.Second)
			announce(t, s, "nodes/a:1", "a:1", 180*time.Second)
		}
		synctest.Wait()
		select {
		case again := <-news:
			t.Errorf("a repeated announcement changed the watched keys: %v", again)
		default:
		}
		for _, r := range f.Requests() {
			if !strings.HasPrefix(r, "PUT /v1/session/renew/") && !strings.HasPrefix(r, "GET /v1/kv/nodes/") {
				t.Errorf("a repeated announcement sent the request %s", r)
			}
		}
		expect(t, "sessions", strings.Join(f.Sessions(), " "), "skep nodes/a:1")
	})
}

func TestAnnounce_restoresAModifiedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		s, by := open(t, f), raw(t, listenPipes(t, f))
		announce(t, s, "nodes/a:1", "a:1", 60*time.Second)
		if _, err := by.KV().Delete("nodes/a:1", nil); err != nil {
			t.Fatal(err)
		}
		expect(t, "deleted by hand", list(t, s), "")
		announce(t, s, "nodes/a:1", "a:1", 60*time.Second)
		expect(t, "announced after that", list(t, s), "nodes/a:1=a:1")
		if _, err := by.KV().Put(&api.KVPair{Key: "nodes/a:1", Value: []byte("x")}, nil); err != nil {
			t.Fatal(err)
		}
		announce(t, s, "nodes/a:1", "a:1", 60*time.Second)
		expect(t, "overwritten by hand and announced", list(t, s), "nodes/a:1=a:1")
		f.Expire(f.Holder("nodes/a:1"))
		announce(t, s, "nodes/a:1", "b:1", 60*time.Second)
		expect(t, "session ended by an operator", list(t, s), "nodes/a:1=b:1")
	})
}

func TestAnnounce_byARestartedProcessKeepsTheKey(t *testing.T) {
	for name, ttl := range map[string]time.Duration{"with the same TTL": time.Minute, "with another TTL": 2 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := fake(t, consultest.Options{})
				watcher, before, after := open(t, f), open(t, f), open(t, f)
				announce(t, before, "nodes/a:1", "a:1", time.Minute)
				before.Close()
				news := watcher.Watch(t.Context(), "nodes", time.Second)
				expect(t, "at first", text((<-news).Pairs), "nodes/a:1=a:1")
				for range 20 {
					announce(t, after, "nodes/a:1", "a:1", ttl)
					synctest.Wait()
					select {
					case now := <-news:
						t.Errorf("the announcement of the restarted process changed the watched keys: %v", now)
					default:
					}
					time.Sleep(30 * time.Second)
				}
				expect(t, "sessions", strings.Join(f.Sessions(), " "), "skep nodes/a:1")
				if err := after.Withdraw(t.Context(), "nodes/a:1"); err != nil {
					t.Fatal(err)
				}
				expect(t, "withdrawn", list(t, watcher), "")
			})
		})
	}
}

func TestAnnounce_takesTheKeyFromAnotherSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		s, by := open(t, f), raw(t, listenPipes(t, f))
		other, _, err := by.Session().Create(&api.SessionEntry{Name: "other", TTL: "60s"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if ok, _, err := by.KV().Acquire(&api.KVPair{Key: "nodes/a:1", Value: []byte("old"), Session: other}, nil); !ok || err != nil {
			t.Fatal(ok, err)
		}
		announce(t, s, "nodes/a:1", "a:1", time.Minute)
		expect(t, "taken", list(t, s), "nodes/a:1=a:1")
		expect(t, "sessions", strings.Join(f.Sessions(), ", "), "other, skep nodes/a:1")
	})
}

func TestAnnounce_usesTheServersMinimumTTLAndLogsItOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		var log bytes.Buffer
		s := openLogged(t, f, slog.New(slog.NewTextHandler(&log, nil)))
		announce(t, s, "nodes/a:1", "a:1", 4*time.Second)
		announce(t, s, "nodes/b:1", "b:1", 4*time.Second)
		creates := 0
		for _, r := range f.Requests() {
			if r == "PUT /v1/session/create" {
				creates++
			}
		}
		if creates != 3 {
			t.Errorf("%d requests for sessions, want 3: one rejected, then two", creates)
		}
		if n := strings.Count(log.String(), "session_ttl_min"); n != 1 {
			t.Errorf("session_ttl_min was logged %d times, want 1:\n%s", n, log.String())
		}
		time.Sleep(19 * time.Second)
		expect(t, "after 19 s", list(t, s), "nodes/a:1=a:1 nodes/b:1=b:1")
		time.Sleep(2 * time.Second)
		expect(t, "after 21 s", list(t, s), "")
	})
}

func TestAnnounce_usesAShortTTLIfTheServerAcceptsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s := openLogged(t, fake(t, consultest.Options{SessionTTLMin: time.Second}), slog.New(slog.NewTextHandler(&log, nil)))
		announce(t, s, "nodes/a:1", "a:1", 4*time.Second)
		time.Sleep(5 * time.Second)
		expect(t, "after 5 s", list(t, s), "")
		expect(t, "log", log.String(), "")
	})
}

func TestAnnounce_reportsALockDelayAndSucceedsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		s, by := open(t, f), raw(t, listenPipes(t, f))
		other, _, err := by.Session().Create(&api.SessionEntry{Name: "other", TTL: "60s", Behavior: "delete"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if ok, _, err := by.KV().Acquire(&api.KVPair{Key: "nodes/a:1", Session: other}, nil); !ok || err != nil {
			t.Fatal(ok, err)
		}
		f.Expire(other)
		err = s.Announce(t.Context(), kvstore.Pair{Key: "nodes/a:1", Value: "a:1"}, time.Minute)
		if err == nil || !strings.Contains(err.Error(), "lock delay") {
			t.Errorf("got error %v, want one that mentions the lock delay", err)
		}
		time.Sleep(15 * time.Second)
		announce(t, s, "nodes/a:1", "a:1", time.Minute)
		expect(t, "later", list(t, s), "nodes/a:1=a:1")
	})
}

func TestAnnounce_fromManyGoroutinesCreatesOneSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fake(t, consultest.Options{})
		s := open(t, f)
		failed := make(chan error)
		for range 20 {
			go func() {
				failed <- s.Announce(t.Context(), kvstore.Pair{Key: "nodes/a:1", Value: "a:1"}, time.Minute)
			}()
		}
		for range 20 {
			if err := <-failed; err != nil {
				t.Error(err)
			}
		}
		if all := f.Sessions(); !slices.Equal(all, []string{"skep nodes/a:1"}) {
			t.Errorf("sessions: %v", all)
		}
	})
}
