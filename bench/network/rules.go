package network

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

const (
	tableSize  = 10_000
	backends   = 10
	changes    = 1000
	changeGoal = time.Millisecond
)

// rules measures a single change in a container's table with many services.
func (b *bench) rules(ctx context.Context) error {
	r := newTable(fmt.Sprintf("One change in a container's table of %d services with %d backends each", tableSize, backends),
		fmt.Sprintf("%d changes", changes), "p50", "p99", "longest", "above 1 ms", "goal: 1 ms")
	ns, err := newNamespace()
	if err != nil {
		return err
	}
	defer ns.Close()
	table, err := loadbalancer.OpenBalancer(ns)
	if err != nil {
		return err
	}
	defer table.Close()
	all := make(map[netip.Addr]loadbalancer.Backends, tableSize)
	for i := range tableSize {
		all[virtualIP(i)] = backendsOf(i, 0)
	}
	began := time.Now()
	if err := table.Set(all); err != nil {
		return err
	}
	setTime := time.Since(began)
	one := func(i int, is loadbalancer.Backends) error {
		return table.Change(map[netip.Addr]loadbalancer.Backends{virtualIP(i): is}, nil)
	}
	for _, kind := range []struct {
		name string
		do   func(i int) error
	}{
		// First, because it transmits the complete table; the others only send differences.
		{"another task takes the place of one that leaves, found by comparing all services", func(i int) error {
			all[virtualIP(i)] = backendsOf(i, 1)
			return table.Set(all)
		}},
		{"what has left is gone", func(i int) error {
			is := backendsOf(i, 1)
			is.Leaving = nil
			return one(i, is)
		}},
		{"another task takes the place of one that leaves", func(i int) error { return one(i, backendsOf(i, 2)) }},
		{"a service has one task less", func(i int) error {
			is := backendsOf(i, 2)
			is.Ready, is.Leaving = is.Ready[1:], append(is.Leaving, is.Ready[0])
			return one(i, is)
		}},
	} {
		var took []time.Duration
		slow := 0
		for i := range changes {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			began := time.Now()
			if err := kind.do(i); err != nil {
				return err
			}
			took = append(took, time.Since(began))
			if took[i] > changeGoal {
				slow++
			}
		}
		p99 := figures.Quantile(took, 0.99)
		r.Row(kind.name, millis(figures.Median(took)), millis(p99), millis(slices.Max(took)), fmt.Sprint(slow), goalText(p99 <= changeGoal))
	}
	remark("The whole table is set in %d ms.", setTime.Milliseconds())
	return nil
}

func virtualIP(i int) netip.Addr { return addressOf(1, i) }

func addressOf(net, i int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(net), byte(i >> 8), byte(i)})
}

// backendsOf returns the backends of a service. Each generation replaces the last task of the
// previous one.
func backendsOf(i, generation int) loadbalancer.Backends {
	var b loadbalancer.Backends
	for k := range backends - 1 {
		b.Ready = append(b.Ready, addressOf(100+k, i))
	}
	b.Ready = append(b.Ready, addressOf(200+generation, i))
	if generation > 0 {
		b.Leaving = append(b.Leaving, addressOf(200+generation-1, i))
	}
	return b
}
