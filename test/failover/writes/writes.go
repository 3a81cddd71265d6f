// Package writes has a client that records each acknowledged write.
package writes

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lib/backoff"
)

const pause = 100 * time.Millisecond

// Client writes the numbers from 1, one at a time. It repeats none.
type Client struct {
	// Stop ends the client, and waits for that.
	Stop func()

	mu      sync.Mutex // guards the fields below
	acks    []Ack
	lastErr error
}

// Ack is an acknowledged write.
type Ack struct {
	Number      int
	Sent, Acked time.Time
}

// Start starts a client. write must return when its context is done.
func Start(ctx context.Context, write func(ctx context.Context, number int) error) *Client {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	c := &Client{Stop: func() {
		cancel()
		running.Wait()
	}}
	running.Go(func() {
		for number := 1; backoff.Sleep(ctx, pause) == nil; number++ {
			sent := time.Now()
			err := write(ctx, number)
			c.record(Ack{number, sent, time.Now()}, err)
		}
	})
	return c
}

func (c *Client) record(ack Ack, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastErr = err
	if err == nil {
		c.acks = append(c.acks, ack)
	}
}

// Acks returns the acknowledged writes, the oldest first.
func (c *Client) Acks() []Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acks)
}

// Await blocks until count writes that were sent after the call are acknowledged.
func (c *Client) Await(ctx context.Context, count int) error {
	began := time.Now()
	return scenario.Poll(ctx, pause, 3*time.Minute, func(context.Context) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.acks) < count || c.acks[len(c.acks)-count].Sent.Before(began) {
			return fmt.Errorf("fewer than %d writes are acknowledged; the last result: %v", count, c.lastErr)
		}
		return nil
	})
}

// Outage returns the longest time without an acknowledgement, between since and now.
func (c *Client) Outage(since time.Time) (longest time.Duration) {
	for _, ack := range c.Acks() {
		if ack.Acked.After(since) {
			longest = max(longest, ack.Acked.Sub(since))
			since = ack.Acked
		}
	}
	return max(longest, time.Since(since))
}
