package dns

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	wire "github.com/miekg/dns"
)

// container is a client that is served, and its address for queries.
type container struct {
	t    testing.TB
	addr string
	end  func() error
}

// serve serves a client on loopback until the test ends.
func serve(t testing.TB, s *Server, names Names, next string) *container {
	t.Helper()
	udp, tcp := sockets(t)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- s.Serve(ctx, Client{
			Container: "c1", UDP: udp, TCP: tcp, Names: names,
			Forward: func(ctx context.Context, network string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, next)
			},
		})
	}()
	c := &container{t: t, addr: udp.LocalAddr().String()}
	c.end = sync.OnceValue(func() error { cancel(); return <-served })
	t.Cleanup(func() {
		if err := c.end(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// sockets returns a UDP and a TCP socket on the same free port.
func sockets(t testing.TB) (net.PacketConn, net.Listener) {
	t.Helper()
	for range 100 {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if udp, err := net.ListenPacket("udp", tcp.Addr().String()); err == nil {
			return udp, tcp
		}
		_ = tcp.Close()
	}
	t.Fatal("no port is free for both UDP and TCP")
	return nil, nil
}

// asks returns the response to a query over udp or tcp.
func (c *container) asks(network string, q *wire.Msg) *wire.Msg {
	c.t.Helper()
	reply, _, err := (&wire.Client{Net: network, Timeout: time.Minute}).Exchange(q, c.addr)
	if err != nil {
		c.t.Fatal(err)
	}
	return reply
}

// upstream starts an upstream resolver. It returns 192.0.2.1 for example.com, and counts the
// queries.
func upstream(t testing.TB) (addr string, asked *atomic.Int64) {
	t.Helper()
	udp, tcp := sockets(t)
	asked = new(atomic.Int64)
	handler := wire.HandlerFunc(func(w wire.ResponseWriter, q *wire.Msg) {
		asked.Add(1)
		reply := new(wire.Msg).SetRcode(q, wire.RcodeNameError)
		if strings.EqualFold(q.Question[0].Name, "example.com.") {
			reply.Rcode = wire.RcodeSuccess
			rr, _ := wire.NewRR("example.com. 60 IN A 192.0.2.1")
			reply.Answer = append(reply.Answer, rr)
		}
		if q.Question[0].Name == "large.example.com." {
			for range 20 {
				rr, _ := wire.NewRR("large.example.com. 60 IN TXT " + strings.Repeat("x", 250))
				reply.Answer = append(reply.Answer, rr)
			}
		}
		_ = w.WriteMsg(reply)
	})
	for _, s := range []*wire.Server{{PacketConn: udp, Handler: handler}, {Listener: tcp, Handler: handler}} {
		up, done := make(chan struct{}), make(chan struct{})
		s.NotifyStartedFunc = func() { close(up) }
		go func() { defer close(done); _ = s.ActivateAndServe() }()
		<-up
		t.Cleanup(func() { _ = s.Shutdown(); <-done })
	}
	return udp.LocalAddr().String(), asked
}

func TestServe_answersNamesOfTheSwarmAndForwardsOthers(t *testing.T) {
	next, asked := upstream(t)
	c := serve(t, New(Config{}), fixedNames{"web": many(2)}, next)
	for _, network := range []string{"udp", "tcp"} {
		if got := c.asks(network, question("web.", wire.TypeA)); len(got.Answer) != 2 || got.Answer[0].Header().Ttl != ttl {
			t.Errorf("%s: query for web.: got %v", network, got)
		}
		if asked.Load() != 0 {
			t.Errorf("%s: a query for a name of the swarm was forwarded", network)
		}
		got := c.asks(network, question("eXample.com.", wire.TypeA))
		if len(got.Answer) != 1 || got.Question[0].Name != "eXample.com." {
			t.Errorf("%s: query for eXample.com.: got %v", network, got)
		}
		if got := c.asks(network, question("nobody.", wire.TypeA)); got.Rcode != wire.RcodeNameError {
			t.Errorf("%s: query for an unknown name: got %v, want NXDOMAIN", network, got)
		}
		asked.Store(0)
	}
}

func TestServe_sendsLargeResponsesOverTCP(t *testing.T) {
	next, _ := upstream(t)
	c := serve(t, New(Config{}), fixedNames{"web": many(1000)}, next)
	for name, want := range map[string]int{"web.": 1000, "large.example.com.": 20} {
		kind := wire.TypeA
		if want == 20 {
			kind = wire.TypeTXT
		}
		q := question(name, kind)
		if got := c.asks("udp", q.SetEdns0(65000, false)); !got.Truncated {
			t.Errorf("%s: the UDP response is not truncated", name)
		}
		if got := c.asks("tcp", q); got.Truncated || len(got.Answer) != want {
			t.Errorf("%s: got %d records over TCP, want %d", name, len(got.Answer), want)
		}
	}
}

func TestServe_cachesFrequentQueries(t *testing.T) {
	next, asked := upstream(t)
	c := serve(t, New(Config{}), fixedNames{}, next)
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			for range 20 {
				q := question("example.com.", wire.TypeA)
				if got, _, err := new(wire.Client).Exchange(q, c.addr); err != nil || len(got.Answer) != 1 {
					t.Errorf("got %v, %v", got, err)
				}
			}
		})
	}
	all.Wait()
	// More than one only on a machine that takes seconds for this.
	if n := asked.Load(); n > 20 {
		t.Errorf("the next resolver received %d queries, want at most 20", n)
	}
}

func TestServe_failsAtOnceWithoutAnUpstream(t *testing.T) {
	udp, tcp := sockets(t)
	_, _ = udp.Close(), tcp.Close()
	c := serve(t, New(Config{Patience: time.Hour}), fixedNames{}, udp.LocalAddr().String())
	for _, network := range []string{"udp", "tcp"} {
		if got := c.asks(network, question("example.com.", wire.TypeA)); got.Rcode != wire.RcodeServerFailure {
			t.Errorf("%s: got %v", network, got)
		}
	}
}

func TestServe_isolatesContainersFromAFlood(t *testing.T) {
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	next, _ := upstream(t)
	dropped := make(chan struct{}, 1)
	log := slog.New(slog.NewTextHandler(writer(func(line string) {
		if strings.Contains(line, "dropped=1 ") || strings.HasSuffix(line, "dropped=1\n") {
			dropped <- struct{}{}
		}
	}), nil))
	s := New(Config{Logger: log, Patience: time.Hour, Waiting: 100, WaitingInAll: 10})
	flooding, other := serve(t, s, fixedNames{"web": many(1)}, silent.LocalAddr().String()), serve(t, s, fixedNames{}, next)

	conn, err := net.Dial("udp", flooding.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for range reservedSlots + 10 + 1 {
		if _, err := conn.Write(packed(t, question("example.com.", wire.TypeA))); err != nil {
			t.Fatal(err)
		}
	}
	<-dropped
	if got := other.asks("udp", question("example.com.", wire.TypeA)); len(got.Answer) != 1 {
		t.Errorf("another container's query: got %v, want one address", got)
	}
	if got := flooding.asks("udp", question("web.", wire.TypeA)); len(got.Answer) != 1 {
		t.Errorf("the flooding container's query for a name of the swarm: got %v, want one address", got)
	}
	if got := flooding.asks("tcp", question("example.com.", wire.TypeA)); got.Rcode != wire.RcodeServerFailure {
		t.Errorf("the flooding container's forwarded query over TCP: got %v, want SERVFAIL", got)
	}
}

type writer func(line string)

func (w writer) Write(line []byte) (int, error) { w(string(line)); return len(line), nil }

func TestServe_endsWithOpenConnectionsAndQueries(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c := serve(t, New(Config{Patience: time.Hour}), fixedNames{}, silent.Addr().String())
	for range maxConns + 2 {
		conn, err := net.Dial("tcp", c.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := writeFramed(conn, packed(t, question("example.com.", wire.TypeA))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := silent.Accept(); err != nil { // one question is on its way
		t.Fatal(err)
	}
	if err := c.end(); err != nil {
		t.Error(err)
	}
}

func TestServe_returnsAnErrorWhenItsSocketIsClosed(t *testing.T) {
	udp, tcp := sockets(t)
	_ = udp.Close()
	err := New(Config{}).Serve(t.Context(), Client{UDP: udp, TCP: tcp, Names: fixedNames{}})
	if !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v", err)
	}
}

func TestServe_worksWithGosResolver(t *testing.T) {
	next, _ := upstream(t)
	c := serve(t, New(Config{}), fixedNames{"web": many(200), "asleep": nil}, next)
	r := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, c.addr)
	}}
	if got, err := r.LookupHost(t.Context(), "web."); err != nil || len(got) != 200 {
		t.Errorf("LookupHost: got %d addresses, %v; want 200", len(got), err)
	}
	if got, err := r.LookupAddr(t.Context(), "10.0.0.1"); err != nil || got[0] != "web." {
		t.Errorf("10.0.0.1 is %v: %v", got, err)
	}
	for _, name := range []string{"asleep.", "nobody."} {
		var failed *net.DNSError
		if _, err := r.LookupHost(t.Context(), name); !errors.As(err, &failed) || !failed.IsNotFound {
			t.Errorf("%s: %v", name, err)
		}
	}
}
