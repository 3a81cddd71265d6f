package dns

import (
	"net"
	"runtime"
	"testing"

	wire "github.com/miekg/dns"
)

// BenchmarkRespond measures the answers to names of the swarm without the network.
func BenchmarkRespond(b *testing.B) {
	msg, names := packed(b, question("web.", wire.TypeA).SetEdns0(1232, false)), fixedNames{"web": many(3)}
	b.ReportAllocs()
	for b.Loop() {
		if reply, settled := respond(msg, names, maxResponse); !settled || reply == nil {
			b.Fatal("no reply")
		}
	}
}

// BenchmarkServe measures sequential queries over loopback, as a container sends them.
func BenchmarkServe(b *testing.B) {
	next, _ := upstream(b)
	c := serve(b, New(Config{}), fixedNames{"web": many(3)}, next)
	for name, q := range map[string]*wire.Msg{
		"swarm":      question("web.", wire.TypeA),
		"remembered": question("example.com.", wire.TypeA),
		"forwarded":  question("nobody.", wire.TypeA), // has no lifetime, so it is not remembered
	} {
		b.Run(name, func(b *testing.B) {
			conn, err := net.Dial("udp", c.addr)
			if err != nil {
				b.Fatal(err)
			}
			defer conn.Close()
			msg, buf := packed(b, q), make([]byte, maxDatagram)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := conn.Write(msg); err != nil {
					b.Fatal(err)
				}
				if _, err := conn.Read(buf); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestServe_idleClientsCostNextToNothing(t *testing.T) {
	const clients, limit = 300, 10 << 20 // about half of it is used; more under the race detector
	s, names := New(Config{}), fixedNames{"web": many(1)}
	used := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // what pools held is free only now
		runtime.ReadMemStats(&m)
		return m.HeapAlloc + m.StackInuse
	}
	before := used()
	all := make([]*container, clients)
	for i := range all {
		all[i] = serve(t, s, names, "")
	}
	for _, c := range all { // each has sent a query, as containers do
		c.asks("udp", question("web.", wire.TypeA))
	}
	cost := int64(used()) - int64(before)
	t.Logf("%d idle clients take %d KB", clients, cost>>10)
	if cost > limit {
		t.Errorf("%d idle clients take %d bytes, want at most %d", clients, cost, limit)
	}
	runtime.KeepAlive(all)
}
