//go:build linux

package volumes_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
)

const postgresImage = "postgres:debian"

// TestJourney_database runs two stories on one swarm. Only the database may use n2, which has all the failures.
func TestJourney_database(t *testing.T) {
	s := newSwarm(t, "worker")
	t.Run("PostgreSQL keeps its rows", func(t *testing.T) {
		t.Parallel()
		testPostgres(t, s)
	})
	t.Run("tasks and containers go to the data", func(t *testing.T) {
		t.Parallel()
		testPlacement(t, s)
	})
}

// database is a service with PostgreSQL, and its clients.
type database struct {
	*swarm
	*inserter
}

// testPostgres inserts rows all the time, while the server's node is rebooted, cut off and drained, and
// while its volume is moved back. n1 has the image and could run the server at any time.
func testPostgres(t *testing.T, s *swarm) {
	bin := programs.PostgresDir(t)
	must(t, s.Lab.Load(t.Context(), labtest.ImageTar(t, postgresImage, programs.PostgresFiles(t)), "n1", "n2"))
	// SIGINT is the fast shutdown, as in the official image. After SIGTERM, the server waits for its clients.
	s.Docker(t, createArgs("db", "rows", "--network", "host", "--stop-signal", "SIGINT", "--env", "TZ=GMT",
		"--constraint", "node.hostname!=n3", "--constraint", "node.hostname!=n1", postgresImage, "/start")...)
	db := database{s, s.startInserts(t)}
	db.check(t, s.n2)
	s.update(t, "db", "--constraint-rm", "node.hostname!=n1")

	step(t, "after a power cut", func(t *testing.T) {
		s.powerOff(t, s.n2)
		s.boot(t, s.n2)
		db.check(t, s.n2)
	})
	step(t, "after its node was cut off", func(t *testing.T) {
		s.cut(t, s.n2)
		s.waitForReason(t, "db", "waits for the volume rows on n2", "skep volume give-up rows")
		must(t, contains(s.Docker(t, "info", "--format", "{{.Warnings}}"), "db.1 waits for the volume rows on n2"))
		eventually(t, func() error {
			return contains(s.Docker(t, "info", "--format", "{{.Warnings}}"), "The engines of these nodes do not answer: n2")
		})
		// The old server still runs, and a client on its side of the cut can use it.
		must(t, db.insert(func(sql string) error {
			psql := filepath.Join(bin, "psql")
			return s.Lab.Command(t.Context(), "n2", psql, "-X", "-h", s.n2.Addr.String(), "-U", "postgres", "-c", sql).Run()
		}))
		s.reconnect(t, s.n2)
		db.check(t, s.n2)
	})
	step(t, "after a drain", func(t *testing.T) {
		old := s.running(t, "db.1")
		s.Docker(t, "node", "update", "--availability", "drain", "n2")
		s.waitForReplacement(t, "db.1", old)
		db.check(t, s.n1)
		s.waitForCopies(t, "rows", "n1 current", "n2 moved")
	})
	step(t, "after a move back onto the older copy", func(t *testing.T) {
		s.Docker(t, "node", "update", "--availability", "active", "n2")
		s.skepVolume(t, "move", "rows", "n2")
		db.check(t, s.n2)
		s.waitForCopies(t, "rows", "n2 current", "n1 moved")
		must(t, contains(s.skepVolume(t, "ls"), "rows", "current", "older (moved"))
	})
	t.Logf("%d rows were acknowledged by %d servers", len(db.rows()), len(s.history.of("db.")))
}

// check waits until the server on a node takes new rows. It must have all rows that were ever acknowledged,
// and must never have run beside another one.
func (db database) check(t *testing.T, n *node) {
	t.Helper()
	const newRows = 10
	wanted := len(db.rows()) + newRows
	var acknowledged, stored []string
	eventually(t, func() error {
		acknowledged = db.rows()
		if len(acknowledged) < wanted {
			return fmt.Errorf("no server takes rows: %v, %q", db.history.of("db."), db.reasons("db"))
		}
		return nil
	})
	db.wantOn(t, "db.1", n)
	eventually(t, func() error {
		c, err := db.connect(t.Context(), n)
		if err != nil {
			return err
		}
		defer c.Close()
		acknowledged = db.rows()
		stored, err = c.Query("select n from numbers")
		return err
	})
	lost := slices.DeleteFunc(acknowledged, func(row string) bool { return slices.Contains(stored, row) })
	if len(lost) > 0 {
		t.Fatalf("the server on %s lacks %d acknowledged rows: %v", n.Name, len(lost), lost)
	}
	db.wantOneAtATime(t, "db.1")
}
