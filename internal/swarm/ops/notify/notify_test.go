package notify_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/swarm/ops/notify"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

var (
	allWell = finding.Coverage{Verdicts: map[finding.Scope]finding.Verdict{{}: finding.Well, {Kind: finding.InLeader}: finding.Well}}
	healthy = doctorreport.Report{IsLeader: true, Coverage: allWell}
	faulty  = doctorreport.Report{IsLeader: true, Findings: []finding.Finding{{Cause: "x"}}}
)

// swarm has the receivers a and b, and a heartbeat.
type swarm struct {
	t     *testing.T
	node  *swarmtest.Node
	began time.Time

	mu       sync.Mutex // guards the maps, which are by URL
	hangs    map[string]bool
	delays   map[string]time.Duration // between showing a message and confirming it
	attempts map[string]int
	got      map[string][]string
}

func withSwarm(t *testing.T, test func(*swarm)) {
	synctest.Test(t, func(t *testing.T) {
		s := &swarm{t: t, node: swarmtest.New(t), began: time.Now(), hangs: map[string]bool{}, got: map[string][]string{}}
		s.delays = map[string]time.Duration{}
		s.attempts = map[string]int{}
		if _, err := s.node.Init(t.Context(), node.InitRequest{}); err != nil {
			t.Fatal(err)
		}
		s.storeReceivers(map[string]receiver.Receiver{"a": {URL: "a"}, "b": {URL: "b"}, "heartbeat": {URL: "heartbeat", IsHeartbeat: true}})
		test(s)
	})
}

func (s *swarm) storeReceivers(record any) {
	control, _ := s.node.Control(s.t.Context())
	old := s.node.Store.View().Secrets.ByName(notify.SecretName)
	if err := resource.ReplacePrivate(s.t.Context(), control, notify.SecretName, old, record); err != nil {
		s.t.Fatal(err)
	}
}

func (s *swarm) manager() *notify.Notifier {
	return &notify.Notifier{Store: func() *store.Store { return s.node.Store }, Control: s.node.Control, Send: s.send}
}

func (s *swarm) send(ctx context.Context, to receiver.Receiver, m receiver.Message) (receiver.Refusals, error) {
	s.mu.Lock()
	s.attempts[to.URL]++
	hangs := s.hangs[to.URL]
	delay := s.delays[to.URL]
	if !hangs {
		_, headline, _ := strings.Cut(m.Title, "] ")
		s.got[to.URL] = append(s.got[to.URL], fmt.Sprint(time.Since(s.began), " ", headline))
	}
	s.mu.Unlock()
	if hangs {
		_ = backoff.Sleep(ctx, 10*time.Second) // it fails either way
		return nil, errors.New("no answer")
	}
	return nil, backoff.Sleep(ctx, delay)
}

func (s *swarm) run(n *notify.Notifier, minutes int, report doctorreport.Report) {
	s.runPhases(n, func(phase func(int, doctorreport.Report)) { phase(minutes, report) })
}

// runPhases runs a notifier without a break. Each phase repeats a report for some minutes.
func (s *swarm) runPhases(n *notify.Notifier, story func(phase func(minutes int, report doctorreport.Report))) {
	n.Run(s.t.Context(), func(_ context.Context, onReport func(doctorreport.Report)) {
		story(func(minutes int, report doctorreport.Report) {
			for range 4 * minutes {
				onReport(report)
				time.Sleep(15 * time.Second)
			}
		})
	})
}

func (s *swarm) want(name, want string) {
	s.t.Helper()
	if got := strings.Join(s.got[name], "; "); got != want {
		s.t.Errorf("%s got %q, want %q", name, got, want)
	}
}

func TestNotifier_neitherRepeatsNorForgetsWhenLeadersChange(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		managers := []*notify.Notifier{s.manager(), s.manager()}
		for i, report := range []doctorreport.Report{faulty, faulty, faulty, faulty, healthy, healthy, healthy} {
			s.run(managers[i%2], 1, report)
		}
		s.want("a", "2m0s Fault: x; 5m0s Resolved: One fault is over.")
	})
}

func TestNotifier_writesNothingWhileNothingChanges(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.run(s.manager(), 3, faulty)
		before := s.node.Store.View().Version()
		if s.run(s.manager(), 60, faulty); s.node.Store.View().Version() != before {
			s.t.Error("the store has changed")
		}
	})
}

func TestNotifier_sendsOnceIfItCannotWrite(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		leader := s.manager()
		s.run(leader, 1, healthy)
		leader.Control = func(context.Context) (swarmv1.ControlClient, error) { return nil, errors.New("full") }
		s.run(leader, 10, faulty)
		s.want("a", "3m0s Fault: x")
	})
}

func TestNotifier_keepsMessagesForAReceiverThatHangs(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.hangs["a"] = true
		s.run(s.manager(), 3, faulty)
		s.run(s.manager(), 3, healthy)
		if all := notify.Findings(s.node.Store.View()); len(all) != 1 || all[0].Cause != "The receiver a fails: no answer." {
			s.t.Errorf("got %v", all)
		}
		clear(s.hangs)
		s.run(s.manager(), 2, healthy)
		s.want("a", "6m45s Fault: x; 7m0s Resolved: One fault is over.")
		s.want("b", "2m0s Fault: x; 4m0s Resolved: One fault is over.")
		all := notify.Findings(s.node.Store.View())
		beats := len(s.got["heartbeat"])
		if len(all) > 0 || beats != 8*4 {
			s.t.Errorf("got %v and %d heartbeats", all, beats)
		}
	})
}

func TestNotifier_withholdsTheHeartbeatWhileNoMessageGetsOut(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.hangs["a"] = true
		s.hangs["b"] = true
		s.run(s.manager(), 3, faulty)
		clear(s.got)
		s.run(s.manager(), 5, faulty)
		s.hangs["b"] = false
		s.run(s.manager(), 4, faulty)
		s.want("heartbeat", "11m15s ; 11m30s ; 11m45s ")
	})
}

func TestNotifier_reportsOnlyTheLackOfALeaderWithoutOne(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		follower := s.manager()
		s.run(follower, 10, doctorreport.Report{HasNoLeader: true, Findings: []finding.Finding{{Cause: "x"}, {Check: finding.Quorum, Cause: "q"}}})
		s.run(follower, 5, doctorreport.Report{Coverage: allWell})
		s.want("a", "2m0s Fault: q; 11m0s Resolved: The swarm has a leader again.")
		s.want("heartbeat", "")
	})
}

func TestNotifier_takesTheFirstSentenceAsTitle(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.run(s.manager(), 3, doctorreport.Report{IsLeader: true, Findings: []finding.Finding{{Cause: "Node n1.example.com is down. It had tasks."}}})
		s.want("a", "2m0s Fault: Node n1.example.com is down")
	})
}

func TestNotifier_letsASlowReceiverDelayOnlyItself(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.delays["a"] = 9*time.Minute + time.Second
		s.runPhases(s.manager(), func(phase func(int, doctorreport.Report)) {
			phase(3, faulty)
			phase(22, healthy)
		})
		s.want("a", "2m0s Fault: x; 11m15s Resolved: One fault is over.")
		s.want("b", "2m0s Fault: x; 4m0s Resolved: One fault is over.")
		if beats := len(s.got["heartbeat"]); beats != 25*4 {
			s.t.Errorf("got %d heartbeats", beats)
		}
	})
}

func TestNotifier_doesNotRepeatASlowMessageAfterAnElectionThatItWins(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.delays["a"] = 90 * time.Second
		s.runPhases(s.manager(), func(phase func(int, doctorreport.Report)) {
			phase(3, faulty)
			phase(1, doctorreport.Report{HasNoLeader: true})
			phase(3, faulty)
		})
		s.run(s.manager(), 3, faulty)
		s.want("a", "2m0s Fault: x")
	})
}

func TestNotifier_doesNotWaitForAReceiverThatWasReplaced(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.delays["a"] = 9 * time.Minute
		s.runPhases(s.manager(), func(phase func(int, doctorreport.Report)) {
			phase(3, faulty)
			s.storeReceivers(map[string]receiver.Receiver{"a": {URL: "new"}})
			phase(1, faulty)
		})
		s.want("new", "3m0s Fault: x")
	})
}

func TestNotifier_keepsItsPausesWhenLeadersChangeUntilATestPasses(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.hangs["a"] = true
		for range 60 {
			s.run(s.manager(), 1, faulty)
		}
		if n := s.attempts["a"]; n != 9 {
			s.t.Errorf("got %d attempts in an hour", n)
		}
		clear(s.hangs)
		s.storeReceivers(map[string]receiver.Receiver{"a": {URL: "a", LastTest: receiver.Test{Time: time.Now()}}})
		s.run(s.manager(), 1, faulty)
		s.want("a", "1h0m0s Fault: x")
	})
}

func TestFindings_nameARefusedAddressUntilItIsAccepted(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		to := receiver.Receiver{URL: "smtp://mail?from=skep@x&to=ana@x,bob@x"}
		s.storeReceivers(map[string]receiver.Receiver{"mail": to})
		leader := s.manager()
		leader.Send = func(context.Context, receiver.Receiver, receiver.Message) (receiver.Refusals, error) {
			return receiver.Refusals{{Address: "bob@x", Reason: "gone"}}, nil
		}
		s.run(leader, 3, faulty)
		s.run(s.manager(), 60, faulty)
		if all := notify.Findings(s.node.Store.View()); len(all) != 1 || all[0].Cause != "The receiver mail does not reach bob@x: gone." {
			s.t.Errorf("got %v", all)
		}
		to.LastTest.Time = time.Now()
		s.storeReceivers(map[string]receiver.Receiver{"mail": to})
		if all := notify.Findings(s.node.Store.View()); len(all) > 0 {
			s.t.Errorf("after a test, got %v", all)
		}
	})
}

// The leader of e67d1ba1 has written these files, three minutes after a failover and the loss of n3. Its mail has failed.
func TestNotifier_readsVersion1(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		receivers, err := os.ReadFile("testdata/version1/receivers.json")
		if err != nil {
			s.t.Fatal(err)
		}
		state, err := os.ReadFile("testdata/version1/state.json")
		if err != nil {
			s.t.Fatal(err)
		}
		s.storeReceivers(json.RawMessage(receivers))
		control, _ := s.node.Control(s.t.Context())
		if err := resource.Replace(s.t.Context(), control, "skep.notify", "skep.notify/state", nil, state); err != nil {
			s.t.Fatal(err)
		}
		all := notify.Receivers(s.node.Store.View())
		for name, to := range all {
			if kind, _, err := to.Parse(); kind != name {
				s.t.Errorf("%s: got %q, %v", name, kind, err)
			}
		}
		if written, _ := json.Marshal(all); string(written) != string(receivers) {
			s.t.Errorf("the receivers are written as %s", written)
		}
		if faults := notify.Findings(s.node.Store.View()); len(faults) != 1 || faults[0].Subject != "mail" {
			s.t.Errorf("got %v", faults)
		}

		time.Sleep(3 * time.Minute)
		event := finding.Finding{Check: finding.Volume, Subject: "stack shop", IsEvent: true, Since: s.began}
		fault := finding.Finding{Check: finding.Node, Node: "n3", Cause: "Node n3 is down."}
		s.run(s.manager(), 5, doctorreport.Report{IsLeader: true, Notes: []finding.Finding{event}, Findings: []finding.Finding{fault}})
		s.want(all["mail"].URL, "3m0s Event: Stack shop has failed over to n2.; 3m15s Fault: Node n3 is down.")
		s.want(all["slack"].URL, "")
	})
}
