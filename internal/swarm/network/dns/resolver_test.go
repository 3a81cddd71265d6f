package dns

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/miekg/dns"
)

// fake is an upstream resolver in virtual time.
type fake struct {
	*resolver
	ctx   context.Context
	asked atomic.Int32
	// says is what it replies after how long; nil for nothing. Nobody may ask while it
	// changes.
	says func(q *wire.Msg) (*wire.Msg, time.Duration)
}

// withFakeResolver runs a test with a resolver that answers at once by default.
func withFakeResolver(t *testing.T, test func(t *testing.T, f *fake)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f := &fake{ctx: ctx, says: found(60, 0)}
		var parts sync.WaitGroup
		f.resolver = newResolver("udp", f.connect, 2*time.Second, &parts)
		test(t, f)
		cancel()
		parts.Wait()
	})
}

func (f *fake) connect(context.Context, string) (net.Conn, error) {
	f.asked.Add(1)
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		buf := make([]byte, maxQuery)
		n, err := theirs.Read(buf)
		q := new(wire.Msg)
		if err != nil || q.Unpack(buf[:n]) != nil {
			return
		}
		reply, after := f.says(q)
		if reply == nil {
			_, _ = theirs.Read(buf) // until the other end gives up
			return
		}
		time.Sleep(after)
		if msg, err := reply.Pack(); err == nil {
			_, _ = theirs.Write(msg)
		}
	}()
	return ours, nil
}

// found returns an upstream that has an address for every name, with a TTL in seconds.
func found(ttl uint32, after time.Duration) func(*wire.Msg) (*wire.Msg, time.Duration) {
	return func(q *wire.Msg) (*wire.Msg, time.Duration) {
		reply := new(wire.Msg).SetReply(q)
		reply.Answer = records(wire.RR_Header{
			Name: q.Question[0].Name, Rrtype: wire.TypeA, Class: wire.ClassINET, Ttl: ttl,
		}, many(1))
		return reply, after
	}
}

func noResponse(*wire.Msg) (*wire.Msg, time.Duration) { return nil, 0 }

// wants sends a query, and checks the response and its delay.
func (f *fake) wants(t *testing.T, name string, rcode int, after time.Duration) *wire.Msg {
	t.Helper()
	q, began := question(name, wire.TypeA), time.Now()
	reply := unpacked(t, f.ask(f.ctx, packed(t, q)))
	if took := time.Since(began); reply.Id != q.Id || reply.Rcode != rcode || took != after {
		t.Errorf("%s: got %v after %v, want response code %d after %v", name, reply, took, rcode, after)
	}
	return reply
}

func TestAsk_failsFastWhileTheResolverIsDown(t *testing.T) {
	withFakeResolver(t, func(t *testing.T, f *fake) {
		f.says = noResponse
		f.wants(t, "a.", wire.RcodeServerFailure, 2*time.Second)
		f.wants(t, "b.", wire.RcodeServerFailure, downTimeout)

		// Of many concurrent queries, only one is sent.
		before := f.asked.Load()
		var all sync.WaitGroup
		for _, name := range []string{"c.", "d.", "e.", "f."} {
			all.Go(func() { f.wants(t, name, wire.RcodeServerFailure, downTimeout) })
		}
		all.Wait()
		if n := f.asked.Load() - before; n != 1 {
			t.Errorf("the resolver received %d queries, want 1", n)
		}

		// It has recovered: all queries succeed, also the delayed ones.
		synctest.Wait()
		f.says = found(60, downTimeout/2)
		all.Go(func() { f.wants(t, "g.", wire.RcodeSuccess, downTimeout/2) })
		synctest.Wait()
		all.Go(func() { f.wants(t, "h.", wire.RcodeSuccess, downTimeout) })
		all.Wait()
	})
}

func TestAsk_usesTheFullTimeoutAgainLater(t *testing.T) {
	withFakeResolver(t, func(t *testing.T, f *fake) {
		f.says = noResponse
		f.wants(t, "a.", wire.RcodeServerFailure, 2*time.Second)
		time.Sleep(downFor)
		synctest.Wait()
		f.says = found(60, time.Second)
		f.wants(t, "a.", wire.RcodeSuccess, time.Second)
	})
}

func TestAsk_oneTimeoutDoesNotMarkAWorkingResolverAsDown(t *testing.T) {
	withFakeResolver(t, func(t *testing.T, f *fake) {
		f.says = func(q *wire.Msg) (*wire.Msg, time.Duration) {
			if q.Question[0].Name == "lost." {
				return nil, 0
			}
			return found(60, time.Second)(q)
		}
		var all sync.WaitGroup
		all.Go(func() { f.wants(t, "lost.", wire.RcodeServerFailure, 2*time.Second) })
		all.Go(func() { f.wants(t, "a.", wire.RcodeSuccess, time.Second) })
		all.Wait()
		f.wants(t, "b.", wire.RcodeSuccess, time.Second)
	})
}

func TestAsk_cachesResponsesBriefly(t *testing.T) {
	nobody := func(q *wire.Msg) (*wire.Msg, time.Duration) {
		reply := new(wire.Msg).SetRcode(q, wire.RcodeNameError)
		soa, _ := wire.NewRR(". 86400 IN SOA a. b. 1 2 3 4 86400")
		reply.Ns = append(reply.Ns, soa)
		return reply, 0
	}
	for _, row := range []struct {
		name  string
		says  func(*wire.Msg) (*wire.Msg, time.Duration)
		rcode int
		keep  time.Duration
	}{
		{"that hold for long", found(600, 0), wire.RcodeSuccess, maxCacheTime},
		{"that hold for a short time", found(2, 0), wire.RcodeSuccess, 2 * time.Second},
		{"without the requested name", nobody, wire.RcodeNameError, maxNegativeCacheTime},
	} {
		t.Run(row.name, func(t *testing.T) {
			withFakeResolver(t, func(t *testing.T, f *fake) {
				f.says = row.says
				first := f.wants(t, "a.", row.rcode, 0)
				time.Sleep(row.keep - 1)
				last := f.wants(t, "a.", row.rcode, 0)
				if f.asked.Load() != 1 {
					t.Error("the resolver received a second query before the cached response had expired")
				}
				if len(first.Answer) > 0 {
					aged := first.Answer[0].Header().Ttl - last.Answer[0].Header().Ttl
					if aged != uint32((row.keep-1)/time.Second) {
						t.Errorf("the TTL went down by %d, want %d", aged, uint32((row.keep-1)/time.Second))
					}
				}
				time.Sleep(time.Nanosecond)
				f.wants(t, "a.", row.rcode, 0)
				if f.asked.Load() != 2 {
					t.Error("the resolver received no second query after the cached response had expired")
				}
				time.Sleep(3 * maxCacheTime)
				synctest.Wait()
				if len(f.queries) > 0 || f.cleaning {
					t.Error("expired responses are still in the cache")
				}
			})
		})
	}
}

func TestAsk_ignoresUnrelatedResponses(t *testing.T) {
	for name, spoil := range map[string]func(*wire.Msg){
		"another ID":   func(m *wire.Msg) { m.Id++ },
		"another name": func(m *wire.Msg) { m.Question[0].Name = "b." },
		"another type": func(m *wire.Msg) { m.Question[0].Qtype = wire.TypeAAAA },
		"a question":   func(m *wire.Msg) { m.Response = false },
		"no question":  func(m *wire.Msg) { m.Question = nil },
	} {
		t.Run(name, func(t *testing.T) {
			withFakeResolver(t, func(t *testing.T, f *fake) {
				f.says = func(q *wire.Msg) (*wire.Msg, time.Duration) {
					reply, _ := found(60, 0)(q)
					spoil(reply)
					return reply, 0
				}
				f.wants(t, "a.", wire.RcodeServerFailure, 0) // the fake hangs up
				if f.lastResponse != (time.Time{}) {
					t.Error("an unrelated message was accepted as a response")
				}
			})
		})
	}
}
