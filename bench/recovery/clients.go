package recovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/test/failover/writes"
	"github.com/skep/skep/test/postgres"
)

const (
	port        = 5432
	mibPerScale = 15
	// patience is how long the writer waits for a connection, and for a row.
	patience = time.Second
)

func urlOf(n *labswarm.Node) string {
	return fmt.Sprintf("postgres://postgres@%s/postgres", n.At(port))
}

// query runs a statement through the published port of a machine, and returns the values of its only column.
func (b *bench) query(ctx context.Context, through *labswarm.Node, sql string) ([]string, error) {
	session, err := b.connect(ctx, through, time.Minute)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	return session.Query(sql)
}

func (b *bench) connect(ctx context.Context, through *labswarm.Node, timeout time.Duration) (*postgres.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := b.Lab.Dial(ctx, through.At(port))
	if err != nil {
		return nil, err
	}
	return postgres.Open(conn, timeout)
}

// fill creates the tables of both clients.
func (b *bench) fill(ctx context.Context) error {
	err := scenario.Retry(ctx, func(ctx context.Context) error {
		_, err := b.query(ctx, b.Nodes[0], "create table if not exists orders (n int)")
		return err
	})
	if err != nil {
		return err
	}
	scale := strconv.Itoa(max(1, b.mib/mibPerScale))
	if _, err := b.Client(ctx, b.postgres+"/pgbench", "-i", "-I", "dtGvp", "-s", scale, urlOf(b.Nodes[0])); err != nil {
		return err
	}
	_, err = b.query(ctx, b.Nodes[0], "checkpoint")
	return err
}

func loadArguments(through *labswarm.Node, length time.Duration, more ...string) []string {
	return append(more, "-n", "-c4", "-R100", fmt.Sprintf("-T%.0f", length.Seconds()), urlOf(through))
}

// startLoad starts pgbench. It ends when its connections break.
func (b *bench) startLoad(through *labswarm.Node) (*process.Process, error) {
	return b.StartDaemon(lab.Hub, b.postgres+"/pgbench", loadArguments(through, time.Hour)...)
}

// latencies runs pgbench for one period. The time of each transaction counts from the moment at which it was due.
func (b *bench) latencies(ctx context.Context, through *labswarm.Node) (all []time.Duration, err error) {
	dir, err := os.MkdirTemp(b.env.Dir, "log")
	if err != nil {
		return nil, err
	}
	if _, err := b.Client(ctx, b.postgres+"/pgbench", loadArguments(through, b.period, "-l", "--log-prefix", dir+"/log")...); err != nil {
		return nil, err
	}
	logs, _ := filepath.Glob(dir + "/log*") // the pattern is valid
	if len(logs) != 1 {
		return nil, fmt.Errorf("pgbench has written the logs %q", logs)
	}
	text, err := os.ReadFile(logs[0])
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(text)) {
		var client, number, microseconds int
		if _, err := fmt.Sscan(line, &client, &number, &microseconds); err != nil {
			return nil, fmt.Errorf("pgbench has logged %q: %w", line, err)
		}
		all = append(all, time.Duration(microseconds)*time.Microsecond)
	}
	return all, nil
}

// startWriter empties the table orders, and starts the client that fills it through the given machines.
func (b *bench) startWriter(ctx context.Context, through []*labswarm.Node) (*writes.Client, error) {
	if _, err := b.query(ctx, through[0], "delete from orders"); err != nil {
		return nil, err
	}
	var session *postgres.Conn
	var failures int
	return writes.Start(ctx, func(ctx context.Context, number int) (err error) {
		if session == nil {
			session, err = b.connect(ctx, through[failures%len(through)], patience)
		}
		if err != nil {
			failures++
			return err
		}
		if _, err := session.Query(fmt.Sprintf("insert into orders values (%d)", number)); err != nil {
			_ = session.Close() // it is broken already
			session = nil
			failures++
			return err
		}
		return nil
	}), nil
}

// lostPeriod returns the time from the first acknowledged row that the database lacks until an event, or zero if it lacks none.
func (b *bench) lostPeriod(ctx context.Context, through *labswarm.Node, acks []writes.Ack, event time.Time) (time.Duration, error) {
	rows, err := b.query(ctx, through, "select n from orders")
	if err != nil {
		return 0, err
	}
	for _, ack := range acks {
		if !slices.Contains(rows, strconv.Itoa(ack.Number)) {
			return max(event.Sub(ack.Acked), time.Nanosecond), nil
		}
	}
	return 0, nil
}
