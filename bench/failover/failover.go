// Package failover measures the outage and the loss of a stack with failover: auto; see package shop.
//
// In a round, each of three managers loses its power once, half an interval after a copy. The data's home goes next if it
// has not had its turn. A machine stays off until the site is back, and for longer than a lease. At the end, the home is
// shut down, and the next home is drained.
//
// The outage is the longest time without an acknowledged order, until the machine is back and the stack is protected again.
// A power cut in the lab keeps the page cache.
package failover

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/test/failover/shop"
)

const (
	// maxOutage is what the manual promises.
	maxOutage = 90 * time.Second
	// minOffTime is long enough for a lease that is not renewed to show as an outage.
	minOffTime = time.Minute
)

type bench struct {
	*shop.Shop
	interval time.Duration
	table    figures.Table
	longest  time.Duration // of all outages
}

// event takes a machine away, and brings it back.
type event struct {
	name string
	// mayLose is set if the writes since the last copy are given up when it happens to the home.
	mayLose bool
	run     func(context.Context, *labswarm.Node) error
}

// New defines the flags of the scenario, and returns the scenario.
func New(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	rounds := flags.Int("rounds", 2, "how often each machine loses its power")
	interval := flags.Duration("standby", time.Minute, "the interval of the standby")
	env.SkepFlag(flags)
	return func(ctx context.Context) error {
		fmt.Printf("%s\n\n", process.Machine())
		return shop.Run(ctx, env, *interval, func(s *shop.Shop) error {
			table := figures.NewTable(os.Stdout, "event", "machine", "outage", "age of the copy", "lost orders", "load")
			return (&bench{Shop: s, interval: *interval, table: table}).run(ctx, *rounds)
		})
	}
}

func (b *bench) run(ctx context.Context, rounds int) error {
	for range rounds {
		for left := slices.Clone(b.Nodes); len(left) > 0; {
			victim, err := b.measure(ctx, event{"power cut", true, b.cutPower}, left)
			if err != nil {
				return err
			}
			left = slices.DeleteFunc(left, func(n *labswarm.Node) bool { return n == victim })
		}
	}
	for _, e := range []event{{"shutdown", false, b.reboot}, {"drain", false, b.drain}} {
		if _, err := b.measure(ctx, e, b.Nodes); err != nil {
			return err
		}
	}
	fmt.Printf("\n%d orders were acknowledged.\n", len(b.Customer.Acks()))
	if b.longest > maxOutage {
		return fmt.Errorf("an outage has lasted %s, and the limit is %s", b.longest, maxOutage)
	}
	return nil
}

// measure lets an event happen to one of the candidates, verifies the data, and prints a row.
func (b *bench) measure(ctx context.Context, e event, candidates []*labswarm.Node) (victim *labswarm.Node, err error) {
	before, err := b.AwaitReady(ctx, time.Now().Add(-b.interval/2))
	if err != nil {
		return nil, err
	}
	if err := backoff.Sleep(ctx, time.Until(before.Copied.Add(b.interval/2))); err != nil {
		return nil, err
	}
	victim = candidates[max(0, slices.Index(candidates, before.Home))]
	began := time.Now()
	if err := e.run(ctx, victim); err != nil {
		return nil, fmt.Errorf("%s of %s: %w", e.name, describe(victim, before), err)
	}
	after, err := b.AwaitReady(ctx, time.Time{})
	if err != nil {
		return nil, err
	}
	if err := b.Customer.Await(ctx, 1); err != nil {
		return nil, err
	}
	outage := b.Customer.Outage(began)
	safeUntil := time.Now()
	if e.mayLose && victim == before.Home {
		safeUntil = before.Copied
	}
	lost, err := b.Verify(ctx, after.Home, safeUntil)
	if err != nil {
		return nil, err
	}
	b.longest = max(b.longest, outage)
	b.table.Rowf("%s | %s | %.1f s | %.0f s | %d | %s",
		e.name, describe(victim, before), outage.Seconds(), began.Sub(before.Copied).Seconds(), len(lost), process.LoadAverage())
	return victim, nil
}

// describe returns the name of a node with its roles.
func describe(n *labswarm.Node, s shop.State) string {
	text := n.Name + map[*labswarm.Node]string{s.Home: ", home", s.Standby: ", standby"}[n]
	if n == s.Leader {
		text += ", leader"
	}
	return text
}

func (b *bench) cutPower(ctx context.Context, n *labswarm.Node) error {
	if err := b.Lab.Crash(ctx, n.Name); err != nil {
		return err
	}
	if err := backoff.Sleep(ctx, minOffTime); err != nil {
		return err
	}
	return b.bootOnceServed(ctx, n)
}

func (b *bench) reboot(ctx context.Context, n *labswarm.Node) error {
	if err := b.ShutDown(ctx, n); err != nil {
		return err
	}
	return b.bootOnceServed(ctx, n)
}

// bootOnceServed boots a machine after the site has taken an order without it.
func (b *bench) bootOnceServed(ctx context.Context, n *labswarm.Node) error {
	if err := b.Customer.Await(ctx, 1); err != nil {
		return err
	}
	return n.Boot(ctx)
}

func (b *bench) drain(ctx context.Context, n *labswarm.Node) error {
	if _, err := b.Skep(ctx, n, "drain", n.Name); err != nil {
		return err
	}
	return b.RetryDocker(ctx, "node", "update", "--availability", "active", n.Name)
}
