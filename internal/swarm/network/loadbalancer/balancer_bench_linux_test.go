package loadbalancer

import (
	"net/netip"
	"runtime"
	"testing"
	"time"
)

// manyServices returns services with ten backends each, and a function that replaces one
// backend.
func manyServices(services int) (map[netip.Addr]Backends, func(i int) netip.Addr) {
	all := make(map[netip.Addr]Backends, services)
	at := func(net byte, i int) netip.Addr { return netip.AddrFrom4([4]byte{10, net, byte(i >> 8), byte(i)}) }
	for i := range services {
		var backends Backends
		for k := range 10 {
			backends.Ready = append(backends.Ready, at(byte(100+k), i))
		}
		all[at(1, i)] = backends
	}
	return all, func(i int) netip.Addr {
		vip := at(1, i%services)
		old := all[vip].Ready
		ready := append([]netip.Addr{at(50, i)}, old[1:]...)
		all[vip] = Backends{Ready: ready, Leaving: old[:1]}
		return vip
	}
}

func loaded(b *testing.B) (*Balancer, map[netip.Addr]Backends, func(int) netip.Addr) {
	r := newTestNamespace(b)
	balancer := r.balance()
	all, move := manyServices(10_000)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	start := time.Now()
	if err := balancer.Set(all); err != nil {
		b.Fatal(err)
	}
	took := time.Since(start)
	runtime.GC()
	runtime.ReadMemStats(&after)
	b.Logf("load of 10,000 services with 10 backends each: %v; %d KiB stay", took, (int(after.HeapAlloc)-int(before.HeapAlloc))/1024)
	return balancer, all, move
}

func BenchmarkBalancer_setWithOneChangeIn10000(b *testing.B) {
	balancer, all, move := loaded(b)
	i := 0
	for b.Loop() {
		move(i)
		if err := balancer.Set(all); err != nil {
			b.Fatal(err)
		}
		i++
	}
}

func BenchmarkBalancer_changeOneIn10000(b *testing.B) {
	balancer, all, move := loaded(b)
	i := 0
	for b.Loop() {
		vip := move(i)
		if err := balancer.Change(map[netip.Addr]Backends{vip: all[vip]}, nil); err != nil {
			b.Fatal(err)
		}
		i++
	}
}

// A service that grows and shrinks changes a jump, all of which the kernel then
// checks.
func BenchmarkBalancer_resizeOneIn10000(b *testing.B) {
	balancer, all, _ := loaded(b)
	var some []netip.Addr
	for vip := range all {
		some = append(some, vip)
	}
	i := 0
	for b.Loop() {
		vip := some[i/2%len(some)]
		backends := all[vip]
		if i%2 == 0 {
			backends.Ready = backends.Ready[:9:9]
			backends.Leaving = all[vip].Ready[9:]
		}
		if err := balancer.Change(map[netip.Addr]Backends{vip: backends}, nil); err != nil {
			b.Fatal(err)
		}
		i++
	}
}
