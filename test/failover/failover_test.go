//go:build linux

package failover_test

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/testing/longtest"
)

func TestFailover_hasOneWriterAndKeepsWhatItGivesUp(t *testing.T) {
	withSite(t, func(s *site) {
		first := s.Home
		second := s.Standby
		// This leaves only the first home for the next standby.
		must(t, s.RetryDocker(s.ctx, "node", "update", "--availability", "drain", s.Third.Name))
		clients := s.watchBothSides()

		_, err := first.API.SwarmLeave(s.ctx, client.SwarmLeaveOptions{})
		if err == nil || !strings.Contains(err.Error(), "the standby takes over without the last writes") {
			t.Fatalf("the home gets this answer when it leaves the swarm: %v", err)
		}

		t.Log("with the shortest lease, skep on the home is stopped for longer than that")
		s.shortenLease()
		must(t, first.Daemon.Terminate())
		time.Sleep(shortestLease + 5*time.Second)
		must(t, clients.old["new connections"].Await(s.ctx, 1))
		must(t, first.Start(s.ctx))
		s.awaitShortLease()
		if s.Home != first || len(clients.standby.Acks()) > 0 {
			t.Fatal("the restart has caused a failover")
		}

		t.Log("skep dies on the home, which takes some more orders and is then cut off")
		// Just after a round, the next one is furthest away. A skep that dies in a round leaves the tasks frozen for a while.
		ready, err := s.AwaitReady(s.ctx, time.Now())
		must(t, err)
		restart := s.killSkep(first)
		must(t, s.Customer.Await(s.ctx, 3))
		s.awaitSwitch(clients, all(s.cut(first), restart))
		must(t, clients.checkOneWriter(t))
		must(t, s.Deploy(s.ctx, "auto"))
		lost := s.checkData(second, ready.Copied)
		if len(lost) == 0 {
			t.Fatal("the standby has orders that skep cannot have copied")
		}
		s.checkGivenUp(first, `shop_uploads`, lost[0].Number)

		t.Log("the new home shuts down, so the data returns to the first")
		s.awaitReady()
		began := time.Now()
		must(t, s.ShutDown(s.ctx, second))
		s.checkData(first, time.Now())
		t.Logf("the outage has lasted %s", s.Customer.Outage(began))
		s.checkGivenUp(first, `shop_uploads\.older-[\w-]+`, lost[0].Number)

		history, err := s.Skep(s.ctx, first, "history", "shop")
		must(t, err)
		const events = `(?s)from %[2]s to %[1]s.*failover from %[1]s to %[2]s; the writes after .* were lost`
		if !regexp.MustCompile(fmt.Sprintf(events, first.Name, second.Name)).MatchString(history) {
			t.Errorf("the history lacks a switch:\n%s", history)
		}
	})
}

func TestDrain_goesOnAtTheStandbyAndLosesNothing(t *testing.T) {
	longtest.Only(t)
	withSite(t, func(s *site) {
		clients := s.watchBothSides()
		_, err := s.Skep(s.ctx, s.Leader, "drain", s.Home.Name)
		must(t, err)
		s.checkData(s.Standby, time.Now())
		must(t, clients.checkOneWriter(t))
		s.awaitReady()
	})
}

// checkGivenUp waits until skep doctor reports a copy on a node whose name matches a pattern. Its export must have the
// file of an order.
func (s *site) checkGivenUp(n *labswarm.Node, pattern string, order int) {
	s.t.Helper()
	exe := labtest.Binary(s.t)
	export := filepath.Join(s.t.TempDir(), "older.tar")
	labtest.Eventually(s.t, waitLimit, func() error {
		out, failed := s.Lab.Command(s.ctx, lab.Hub, exe, "doctor", "--json", "--host", n.API.DaemonHost()).Output()
		var report struct{ Findings []finding.Finding }
		if err := json.Unmarshal(out, &report); err != nil {
			return errors.Join(failed, err)
		}
		for _, f := range report.Findings {
			name := regexp.MustCompile(pattern).FindString(f.Remedy)
			if name != "" && strings.Contains(f.Remedy, "skep volume export --node "+n.Name) {
				_, err := s.Skep(s.ctx, n, "volume", "export", "--node", n.Name, "-o", export, name)
				return err
			}
		}
		return fmt.Errorf("skep doctor does not report %s on %s: %s", pattern, n.Name, out)
	})
	file, err := os.Open(export)
	must(s.t, err)
	defer file.Close()
	for archive := tar.NewReader(file); ; {
		entry, err := archive.Next()
		if err != nil {
			s.t.Fatalf("the export lacks the file of order %d: %v", order, err)
		}
		if path.Base(entry.Name) == strconv.Itoa(order) {
			return
		}
	}
}
