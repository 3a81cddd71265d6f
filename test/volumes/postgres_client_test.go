//go:build linux

package volumes_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/test/postgres"
)

const (
	postgresPort = 5432
	// queryTimeout ends a connection to a node that has become silent.
	queryTimeout = 2 * time.Second
	insertPause  = 20 * time.Millisecond
)

// connect opens a session from the lab's LAN.
func (s *swarm) connect(ctx context.Context, n *node) (*postgres.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := s.Lab.Dial(ctx, netip.AddrPortFrom(n.Addr, postgresPort))
	if err != nil {
		return nil, err
	}
	return postgres.Open(conn, queryTimeout)
}

// inserter inserts numbered rows into every server that it can reach on any node. So a second server, or
// one with an empty volume, would acknowledge rows that the first one lacks.
type inserter struct {
	last atomic.Int64

	mu           sync.Mutex // guards acknowledged
	acknowledged []string
}

// startInserts inserts rows until the test ends.
func (s *swarm) startInserts(t *testing.T) *inserter {
	in := &inserter{}
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for _, n := range s.nodes() {
		clients.Go(func() {
			for backoff.Sleep(t.Context(), 5*insertPause) == nil {
				c, err := s.connect(t.Context(), n)
				if err == nil {
					in.insertUntilError(t.Context(), c)
				}
			}
		})
	}
	return in
}

func (in *inserter) insertUntilError(ctx context.Context, c *postgres.Conn) {
	defer c.Close()
	_, err := c.Query("create table if not exists numbers (n int primary key)")
	for err == nil && backoff.Sleep(ctx, insertPause) == nil {
		err = in.insert(func(sql string) error {
			_, err := c.Query(sql)
			return err
		})
	}
}

// insert inserts the next number with execute, and records it if that succeeds.
func (in *inserter) insert(execute func(sql string) error) error {
	number := fmt.Sprint(in.last.Add(1))
	if err := execute("insert into numbers values (" + number + ")"); err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.acknowledged = append(in.acknowledged, number)
	return nil
}

// rows returns the numbers that a server has acknowledged.
func (in *inserter) rows() []string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.acknowledged)
}
