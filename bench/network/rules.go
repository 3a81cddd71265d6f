package main

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

const (
	tableSize  = 10_000
	backends   = 10
	changes    = 1000
	changeGoal = time.Millisecond
)

// rules measures a single change in a container's table with many services.
func (b *bench) rules(ctx context.Context) (report, error) {
	r := report{
		title: fmt.Sprintf("One change in a container's table of %d services with %d backends each", tableSize, backends),
		head:  []string{fmt.Sprintf("%d changes", changes), "p50", "p99", "longest", "above 1 ms", "goal: 1 ms"},
	}
	ns, err := newNamespace()
	if err != nil {
		return r, err
	}
	defer ns.Close()
	table, err := loadbalancer.OpenBalancer(ns)
	if err != nil {
		return r, err
	}
	defer table.Close()
	all := make(map[netip.Addr]loadbalancer.Backends, tableSize)
	for i := range tableSize {
		all[virtualIP(i)] = backendsOf(i, 0)
	}
	began := time.Now()
	if err := table.Set(all); err != nil {
		return r, err
	}
	r.note("The whole table is set in %d ms.", time.Since(began).Milliseconds())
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
				return r, ctx.Err()
			}
			began := time.Now()
			if err := kind.do(i); err != nil {
				return r, err
			}
			took = append(took, time.Since(began))
			if took[i] > changeGoal {
				slow++
			}
		}
		p99 := quantile(took, 0.99)
		r.row(kind.name, millis(median(took)), millis(p99), millis(quantile(took, 1)), fmt.Sprint(slow), goalText(p99 <= changeGoal))
	}
	return r, nil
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
