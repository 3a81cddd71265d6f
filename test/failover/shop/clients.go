package shop

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/test/failover/writes"
	"github.com/skep/skep/test/postgres"
)

// patience is how long a client waits for a write before it gives up and sends the next.
const patience = 2 * time.Second

func (s *Shop) startCustomer(ctx context.Context) *writes.Client {
	var failures int
	return writes.Start(ctx, func(ctx context.Context, number int) error {
		_, err := s.request(ctx, s.Nodes[failures%len(s.Nodes)], patience, http.MethodPut, fmt.Sprint("/orders/", number))
		if err != nil {
			failures++
		}
		return err
	})
}

// request asks the site through the published port of a machine, and returns the words of the answer.
func (s *Shop) request(ctx context.Context, through *labswarm.Node, timeout time.Duration, method, path string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://shop"+path, nil)
	if err != nil {
		return nil, err
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return s.Lab.Dial(ctx, through.At(sitePort)) }
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%s through %s: %w", path, through.Name, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s through %s: %s", path, through.Name, body)
	}
	return strings.Fields(string(body)), err
}

// Connect opens a session from a machine to the database on that machine, so that no cut parts them. It lasts until ctx is
// done, and has no other timeout that a test would reach.
func (s *Shop) Connect(ctx context.Context, n *labswarm.Node) (*postgres.Conn, error) {
	conn, err := s.Lab.DialFrom(ctx, n.Name, n.At(databasePort))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // it may be closed already
	return postgres.Open(conn, time.Hour)
}

// Query runs a statement in a new session of Connect.
func (s *Shop) Query(ctx context.Context, n *labswarm.Node, sql string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	session, err := s.Connect(ctx, n)
	if err == nil {
		_, err = session.Query(sql)
	}
	return err
}

// Verify returns the acknowledged orders that were lost since its last call. It fails if one of them is from before
// safeUntil, if a row lacks its file, or if pg_amcheck finds damage.
func (s *Shop) Verify(ctx context.Context, home *labswarm.Node, safeUntil time.Time) (lost []writes.Ack, err error) {
	acks := s.Customer.Acks()
	rows, err := s.request(ctx, home, waitLimit, http.MethodGet, "/orders")
	if err != nil {
		return nil, err
	}
	slices.Sort(rows)
	for _, ack := range acks {
		if _, found := slices.BinarySearch(rows, strconv.Itoa(ack.Number)); !found && !s.givenUp[ack.Number] {
			lost = append(lost, ack)
			s.givenUp[ack.Number] = true
		}
	}
	if len(lost) > 0 && lost[0].Acked.Before(safeUntil) {
		return nil, fmt.Errorf("%d orders are lost, the first from %s, but all were safe until %s", len(lost), lost[0].Acked, safeUntil)
	}
	database := fmt.Sprintf("postgres://postgres@%s/postgres", home.At(databasePort))
	_, err = s.Client(ctx, filepath.Join(s.postgres, "pg_amcheck"), "--install-missing", "--heapallindexed", database)
	return lost, err
}
