package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lib/backoff"
)

// warmUp is how long both clients run before an event.
const warmUp = 10 * time.Second

// database is PostgreSQL with some protection against the loss of its machine.
type database interface {
	// protectedHome returns the machine that takes the writes. It fails unless the database would outlast its loss.
	protectedHome(ctx context.Context) (*labswarm.Node, error)
}

func awaitProtection(ctx context.Context, db database) (home *labswarm.Node, err error) {
	err = scenario.Poll(ctx, time.Second, 10*time.Minute, func(ctx context.Context) (err error) {
		home, err = db.protectedHome(ctx)
		return err
	})
	return home, err
}

// disturbance is what the writer has seen of an event.
type disturbance struct {
	home         *labswarm.Node
	outage, lost time.Duration
}

// disturb lets an event happen to the home of a database under load.
func (b *bench) disturb(ctx context.Context, db database, event func(home *labswarm.Node) error) (d disturbance, err error) {
	d.home, err = awaitProtection(ctx, db)
	if err != nil {
		return d, err
	}
	others := slices.DeleteFunc(slices.Clone(b.Nodes), func(n *labswarm.Node) bool { return n == d.home })
	writer, err := b.startWriter(ctx, others)
	if err != nil {
		return d, err
	}
	defer writer.Stop()
	load, err := b.startLoad(others[0])
	if err != nil {
		return d, err
	}
	defer load.Stop()
	if err := backoff.Sleep(ctx, warmUp); err != nil {
		return d, err
	}
	began := time.Now()
	if err := event(d.home); err != nil {
		return d, err
	}
	if err := writer.Await(ctx, 1); err != nil {
		return d, err
	}
	d.outage = writer.Outage(began)
	d.lost, err = b.lostPeriod(ctx, others[0], writer.Acks(), began)
	return d, err
}

func (b *bench) measurePowerCuts(ctx context.Context, name string, db database) error {
	var outages, losses []time.Duration
	for range b.runs {
		d, err := b.disturb(ctx, db, func(home *labswarm.Node) error { return b.Lab.Crash(ctx, home.Name) })
		if err != nil {
			return fmt.Errorf("a power cut with %s: %w", name, err)
		}
		outages = append(outages, d.outage)
		losses = append(losses, d.lost)
		if err := b.boot(ctx, d.home); err != nil {
			return err
		}
	}
	b.table.Row(name+": the home loses power → the next write is acknowledged", figures.Seconds(outages, 1))
	b.table.Row(name+": the period whose acknowledged writes are lost", figures.Seconds(losses, 1))
	return nil
}
