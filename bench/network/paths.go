package network

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/internal/lab"
)

// path is one way to reach a container.
type path struct {
	name            string
	machine, inside string // where the client runs: a machine or the LAN, and a namespace in it
	to              string
	seen            []sample
}

// The paths that are compared.
const (
	direct   = "veth and bridge, on one machine"
	bare     = "plain VXLAN between machines"
	bridged  = "plain VXLAN, with veth and bridge on both sides"
	peer     = "skep: a container's own address"
	service  = "skep: a service's address"
	secret   = "skep: a service's address, encrypted"
	lan      = "the machine itself, from the LAN"
	here     = "skep: a published port, on the task's node"
	there    = "skep: a published port, on another node"
	dockers  = "Docker: a published port"
	userland = "Docker: a published port at 127.0.0.1 (docker-proxy)"
)

func (s *endpoints) allPaths() []*path {
	to := func(address fmt.Stringer, port int) string { return fmt.Sprintf("%s:%d", address, port) }
	return []*path{
		{name: direct, machine: s.to.Name, inside: "/run/netns/spare", to: fmt.Sprint("10.97.8.2:", listening)},
		{name: bare, machine: s.from.Name, inside: "/run/netns/bare", to: fmt.Sprint("10.97.7.2:", listening)},
		{name: bridged, machine: s.from.Name, inside: "/run/netns/box", to: fmt.Sprint("10.97.8.2:", listening)},
		{name: peer, machine: s.from.Name, inside: s.boxes[caller], to: to(s.address, listening)},
		{name: service, machine: s.from.Name, inside: s.boxes[caller], to: to(s.virtual[open], listening)},
		{name: secret, machine: s.from.Name, inside: s.boxes[caller], to: to(s.virtual[sealed], listening)},
		{name: lan, machine: lab.Hub, to: to(s.to.Addr, listening)},
		{name: here, machine: lab.Hub, to: to(s.to.Addr, published)},
		{name: there, machine: lab.Hub, to: to(s.without.Addr, published)},
		{name: dockers, machine: lab.Hub, to: to(s.to.Addr, byDocker)},
		{name: userland, machine: s.to.Name, to: fmt.Sprint("127.0.0.1:", byDocker)},
	}
}

func (b *bench) paths(ctx context.Context) error {
	return labswarm.Run(ctx, b.Env, labswarm.Config{Managers: 1, Workers: 2, Hello: true}, b.measurePaths)
}

func (b *bench) measurePaths(ctx context.Context, t *labswarm.Swarm) error {
	s, err := newEndpoints(ctx, t, b.Self)
	if err != nil {
		return err
	}
	all := slices.DeleteFunc(s.allPaths(), func(p *path) bool { return !strings.Contains(p.name, b.pathFilter) })
	if len(all) == 0 {
		return fmt.Errorf("no path has %q in its name", b.pathFilter)
	}
	for _, p := range all { // the first packets trigger ARP and connection tracking
		if _, err := s.measure(ctx, p, b.time/10); err != nil {
			return err
		}
	}
	for round := range b.rounds {
		order := slices.Clone(all)
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, p := range order {
			is, err := s.measure(ctx, p, b.time)
			if err != nil {
				return err
			}
			p.seen = append(p.seen, is)
			note("round %d of %d: %s: %.2f Gbit/s, p50 %s, p99 %s, %.0f connections/s", round+1, b.rounds, p.name, is.Bits/1e9, is.P50, is.P99, is.Connects)
		}
	}
	compare(all)
	return nil
}

// measure runs the client for a path.
func (s *endpoints) measure(ctx context.Context, p *path, long time.Duration) (is sample, err error) {
	args := s.argsIn(p.inside, "network-load", p.to, long.String())
	out, err := process.Run(s.Lab.Command(ctx, p.machine, s.self, args...))
	if err != nil {
		return is, fmt.Errorf("%s: %w", p.name, err)
	}
	err = json.Unmarshal([]byte(out), &is)
	return is, err
}

// values returns one figure of all samples of a path.
func values[T any](p *path, figure func(sample) T) []T {
	var all []T
	for _, s := range p.seen {
		all = append(all, figure(s))
	}
	return all
}

func bits(s sample) float64      { return s.Bits / 1e9 }
func connects(s sample) float64  { return s.Connects }
func p50(s sample) float64       { return float64(s.P50) }
func p99(s sample) time.Duration { return s.P99 }

func compare(all []*path) {
	r := newTable("Paths to a container",
		"path", "Gbit/s, one stream: best, median", "there and back: p50, p99, µs", "connections a second")
	by := map[string]*path{}
	for _, p := range all {
		by[p.name] = p
		speed := values(p, bits)
		r.Row(p.name, fmt.Sprintf("%.1f, %.1f", slices.Max(speed), figures.Median(speed)),
			fmt.Sprintf("%s, %s", micros(time.Duration(figures.Median(values(p, p50)))), micros(figures.Median(values(p, p99)))),
			fmt.Sprintf("%.0f", figures.Median(values(p, connects))))
	}
	remark("Medians of %d rounds.", len(all[0].seen))
	if !kernelEncrypts() {
		remark("This kernel has no WireGuard: skep itself encrypts, at a fraction of the speed.")
	}
	for _, with := range []string{bare, bridged, peer} {
		if by[service] == nil || by[with] == nil {
			continue
		}
		slower, fewer := ratio(by[service], by[with], p50), ratio(by[with], by[service], connects)
		verdict := ""
		if with == bare {
			verdict = fmt.Sprintf("; goal: 1.1, %s", goalText(slower <= 1.1 && fewer <= 1.1))
		}
		remark("A service's address against %q, round by round: latency × %.2f, time of a connection × %.2f%s.", with, slower, fewer, verdict)
	}
}

// ratio returns the median of the ratios between two paths in the same round.
func ratio(a, b *path, figure func(sample) float64) float64 {
	var all []float64
	for i := range a.seen {
		all = append(all, figure(a.seen[i])/figure(b.seen[i]))
	}
	return figures.Median(all)
}
