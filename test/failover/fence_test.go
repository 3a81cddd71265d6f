//go:build linux

package failover_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/failover/writes"
)

func TestFence_theOldDatabaseAcknowledgesNothingAfterTheNewOne(t *testing.T) {
	longtest.Only(t)
	for name, begin := range map[string]func(*site) (end func()){
		"whole cut":    func(s *site) func() { return s.cut(s.Home) },
		"nothing in":   func(s *site) func() { return s.drop(s.Home, "iifname eth0") },
		"nothing out":  func(s *site) func() { return s.drop(s.Home, "oifname eth0") },
		"skep killed":  func(s *site) func() { return s.killSkep(s.Home) },
		"skep stopped": func(s *site) func() { return s.suspendSkep(s.Home) },
	} {
		t.Run(name, func(t *testing.T) {
			withEachLease(t, func(t *testing.T, s *site) {
				clients := s.watchBothSides()
				s.awaitSwitch(clients, begin(s))
				must(t, clients.checkOneWriter(t))
				s.checkData(s.Standby, s.Copied)
				s.awaitReady()
			})
		})
	}
}

// The home can still reach the leader through the third manager, so a switch is allowed but not required.
func TestFence_aCutFromOnlyTheLeaderLeavesOneWriter(t *testing.T) {
	longtest.Only(t)
	withEachLease(t, func(t *testing.T, s *site) {
		for s.Leader == s.Home {
			must(t, s.Home.Start(s.ctx))
			s.awaitReady()
		}
		clients := s.watchBothSides()
		began := time.Now()
		end := s.drop(s.Home, "ip saddr "+s.Leader.Addr.String(), "ip daddr "+s.Leader.Addr.String())
		time.Sleep(s.pastLease)
		must(t, s.Customer.Await(s.ctx, 10))
		t.Logf("the outage has lasted %s", s.Customer.Outage(began))
		end()
		copied := s.Copied
		s.awaitReady()
		s.checkData(s.Home, copied)
		must(t, clients.checkOneWriter(t))
	})
}

// This shows that the other tests pass because of the fence, and not because a cut stops their clients anyway.
func TestFence_withoutItBothDatabasesAcknowledgeWrites(t *testing.T) {
	longtest.Only(t)
	withEachLease(t, func(t *testing.T, s *site) {
		clients := s.watchBothSides()
		end := all(s.cut(s.Home), s.killSkep(s.Home))
		s.nftInTasks("delete table inet skep-fence")
		s.awaitSwitch(clients, end)
		for name, old := range clients.old {
			err := sides{map[string]*writes.Client{name: old}, clients.standby}.checkOneWriter(t)
			if err == nil {
				t.Errorf("the client with %s has seen no second writer", name)
			}
			t.Log(err)
		}
	})
}

// sides has the clients on the home, by their kind, and the one on the standby's node.
type sides struct {
	old     map[string]*writes.Client
	standby *writes.Client
}

func (s *site) watchBothSides() sides {
	// TCP repeats a packet ever more rarely, so only new connections would notice a fence that opens briefly.
	connecting := s.keepConnecting(s.Home)
	must(s.t, connecting.Await(s.ctx, 1))
	return sides{
		old:     map[string]*writes.Client{"an open connection": s.openSession(), "new connections": connecting},
		standby: s.keepConnecting(s.Standby),
	}
}

// awaitSwitch waits until the standby serves, ends the fault, and waits until the old home has stopped its tasks.
func (s *site) awaitSwitch(clients sides, endFault func()) {
	s.t.Helper()
	began := time.Now()
	must(s.t, clients.standby.Await(s.ctx, 30))
	must(s.t, s.Customer.Await(s.ctx, 1))
	s.t.Logf("the outage has lasted %s", s.Customer.Outage(began))
	endFault()
	labtest.Eventually(s.t, waitLimit, func() error {
		var running []struct{ Names []string }
		err := labtest.Get(s.Home.Host(), "/containers/json?"+labtest.Filters("name=shop_"), &running)
		if len(running) > 0 {
			return fmt.Errorf("the old home still runs %v", running)
		}
		return err
	})
}

// checkOneWriter returns an error if the old database has acknowledged a write after the first of the new one.
func (c sides) checkOneWriter(t *testing.T) (err error) {
	newer := c.standby.Acks()
	if len(newer) == 0 {
		t.Log("the standby has not taken over")
		return nil
	}
	for name, client := range c.old {
		older := client.Acks()
		if gap := newer[0].Acked.Sub(older[len(older)-1].Acked); gap < 0 {
			err = errors.Join(err, fmt.Errorf("over %s, the old database has acknowledged a write %s after the new one", name, -gap))
		} else {
			t.Logf("over %s, the old database has stopped %s before the new one began", name, gap)
		}
	}
	return err
}
