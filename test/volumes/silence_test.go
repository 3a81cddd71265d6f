//go:build linux

package volumes_test

import (
	"bufio"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/test/postgres"
	"github.com/skep/skep/test/programs"
)

// TestDatabase_keepsItsProcessAndTransactionsThroughCuts has the server on n2. One client is a task on n3 that uses
// the service's name, and the other one uses the published port of n3.
func TestDatabase_keepsItsProcessAndTransactionsThroughCuts(t *testing.T) {
	t.Parallel()
	// The engines keep their firewall, as usual. Without it, the kernel tracks no connections before skep has written its first
	// rule for a published port, and that rule then resets those that skep has accepted meanwhile.
	s := newSwarmOfEngines(t, nil, "worker")
	must(t, s.Lab.Load(t.Context(), labtest.ImageTar(t, postgresImage, programs.PostgresFiles(t)), "n2", "n3"))
	s.setAvailability(t, s.n1, "drain")
	s.Docker(t, "network", "create", "--driver", "overlay", "shop")
	s.Docker(t, createArgs("db", "rows", "--network", "shop", "--publish", "5432:5432", "--stop-signal", "SIGINT",
		"--env", "TZ=GMT", "--constraint", "node.hostname==n2", postgresImage, "/start")...)
	s.Docker(t, "service", "create", "--detach", "--name", "app", "--network", "shop", "--tty", "--stop-signal", "SIGKILL",
		"--constraint", "node.hostname==n3", postgresImage, "/bin/sh")
	server := s.running(t, "db.1")
	clients := []func(sql string) string{s.sessionByPort(t, s.n3), s.sessionByName(t, s.n3)}
	transactions := func(before string) (ids []string) {
		for _, query := range clients {
			ids = append(ids, query(before+"select txid_current();"))
		}
		return ids
	}
	open := transactions("begin;")

	for _, cut := range []struct {
		node   *node
		length time.Duration
	}{{s.n2, 5 * time.Second}, {s.n2, time.Minute}, {s.n1, 25 * time.Second}} {
		end := time.Now().Add(cut.length)
		must(t, s.Lab.Cut(t.Context(), cut.node.Name))
		s.waitForReason(t, "db", "on n2, which is down")
		must(t, backoff.Sleep(t.Context(), time.Until(end)))
		s.reconnect(t, cut.node)
		s.running(t, "app.1")
		if now := s.running(t, "db.1"); now.Name != server.Name {
			t.Fatalf("after a cut of %s for %s, the server was replaced", cut.node.Name, cut.length)
		}
		if now := transactions(""); !slices.Equal(now, open) {
			t.Fatalf("after a cut of %s for %s, the transactions are %v, want %v", cut.node.Name, cut.length, now, open)
		}
	}
}

// sessionByPort connects to the published port of a node. The function that it returns runs a query for one value.
func (s *swarm) sessionByPort(t *testing.T, n *node) func(sql string) string {
	var session *postgres.Conn
	eventually(t, func() error {
		conn, err := s.Lab.Dial(t.Context(), netip.AddrPortFrom(n.Addr, postgresPort))
		if err == nil {
			session, err = postgres.Open(conn, waitTimeout)
		}
		return err
	})
	t.Cleanup(func() { _ = session.Close() })
	return func(sql string) string {
		values, err := session.Query(sql)
		must(t, err)
		return values[0]
	}
}

// sessionByName is like sessionByPort for psql in the task of the service app. It runs through the engine's own socket,
// which no cut interrupts.
func (s *swarm) sessionByName(t *testing.T, n *node) func(sql string) string {
	psql := s.Lab.Command(t.Context(), n.Name, "docker", "-H", n.Host(), "exec", "-i", s.running(t, "app.1").Name,
		programs.PostgresDir(t)+"/psql", "-XqAt", "host=db user=postgres tcp_user_timeout=60000")
	psql.Stderr = t.Output()
	in, err := psql.StdinPipe()
	must(t, err)
	out, err := psql.StdoutPipe()
	must(t, err)
	must(t, psql.Start())
	t.Cleanup(func() { _ = psql.Wait() }) // the end of the test kills it
	lines := bufio.NewReader(out)
	return func(sql string) string {
		_, err := fmt.Fprintln(in, sql)
		must(t, err)
		value, err := lines.ReadString('\n')
		must(t, err)
		return value
	}
}
