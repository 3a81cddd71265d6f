//go:build linux

package volumes_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	postgresPort = 5432
	// queryTimeout ends a connection to a node that has become silent.
	queryTimeout = 2 * time.Second
	insertPause  = 20 * time.Millisecond
)

// connection is a session with PostgreSQL, in its simple query protocol and without a password. Starting
// psql for each attempt would take the processor time that the engines need.
type connection struct {
	net.Conn
	in *bufio.Reader
}

// connect opens a session from the lab's LAN.
func (s *swarm) connect(ctx context.Context, n *node) (*connection, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, err := s.lab.Dial(ctx, netip.AddrPortFrom(n.Addr, postgresPort))
	if err != nil {
		return nil, err
	}
	c := &connection{conn, bufio.NewReader(conn)}
	const version3 = "\x00\x03\x00\x00"
	if _, err := c.exchange("", version3+"user\x00postgres\x00\x00"); err != nil {
		_ = c.Close() // the first error counts
		return nil, err
	}
	return c, nil
}

// query runs a statement, and returns the values of its only column. If it succeeds, it was committed.
func (c *connection) query(sql string) ([]string, error) { return c.exchange("Q", sql+"\x00") }

// exchange sends a message, and reads until the server is ready for the next one.
func (c *connection) exchange(kind, body string) (values []string, err error) {
	if err := c.SetDeadline(time.Now().Add(queryTimeout)); err != nil {
		return nil, err
	}
	const lengthSize = 4 // a message's length includes this field
	message := binary.BigEndian.AppendUint32([]byte(kind), uint32(lengthSize+len(body)))
	if _, err := c.Write(append(message, body...)); err != nil {
		return nil, err
	}
	for {
		var header struct {
			Kind   byte
			Length uint32
		}
		if err := binary.Read(c.in, binary.BigEndian, &header); err != nil {
			return nil, err
		}
		payload := make([]byte, header.Length-lengthSize)
		if _, err := io.ReadFull(c.in, payload); err != nil {
			return nil, err
		}
		switch header.Kind {
		case 'D': // a row: the number of columns, the length of the first, and its text
			values = append(values, string(payload[2+lengthSize:]))
		case 'E':
			return nil, fmt.Errorf("PostgreSQL reports %q", payload)
		case 'Z':
			return values, nil
		}
	}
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

func (in *inserter) insertUntilError(ctx context.Context, c *connection) {
	defer c.Close()
	_, err := c.query("create table if not exists numbers (n int primary key)")
	for err == nil && backoff.Sleep(ctx, insertPause) == nil {
		err = in.insert(func(sql string) error {
			_, err := c.query(sql)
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
