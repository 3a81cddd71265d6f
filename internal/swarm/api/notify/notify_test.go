package notify_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/doctor"
	"github.com/skep/skep/internal/swarm/api/notify"
	"github.com/skep/skep/internal/swarm/api/notify/receiver"
	"github.com/skep/skep/internal/swarm/api/swarmapi/swarmtest"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/node"
)

var (
	healthy = doctor.Report{IsLeader: true}
	faulty  = doctor.Report{IsLeader: true, Findings: []finding.Finding{{Cause: "x"}}}
)

// swarm has the receivers a and b, and a heartbeat.
type swarm struct {
	t     *testing.T
	node  *swarmtest.Node
	began time.Time
	hangs map[string]bool

	mu  sync.Mutex // guards got
	got map[string][]string
}

func withSwarm(t *testing.T, test func(*swarm)) {
	synctest.Test(t, func(t *testing.T) {
		s := &swarm{t: t, node: swarmtest.New(t), began: time.Now(), hangs: map[string]bool{}, got: map[string][]string{}}
		if _, err := s.node.Init(t.Context(), node.InitRequest{}); err != nil {
			t.Fatal(err)
		}
		control, _ := s.node.Control(t.Context())
		all := map[string]receiver.Receiver{"a": {URL: "a"}, "b": {URL: "b"}, "heartbeat": {URL: "heartbeat", IsHeartbeat: true}}
		if err := resource.ReplacePrivate(t.Context(), control, notify.SecretName, nil, all); err != nil {
			t.Fatal(err)
		}
		test(s)
	})
}

func (s *swarm) manager() *notify.Notifier {
	return &notify.Notifier{Store: func() *store.Store { return s.node.Store }, Control: s.node.Control, Send: s.send}
}

func (s *swarm) send(_ context.Context, to receiver.Receiver, m receiver.Message) error {
	if s.hangs[to.URL] {
		time.Sleep(receiver.Timeout)
		return errors.New("no answer")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, headline, _ := strings.Cut(m.Title, "] ")
	s.got[to.URL] = append(s.got[to.URL], fmt.Sprint(time.Since(s.began), " ", headline))
	return nil
}

func (s *swarm) run(n *notify.Notifier, minutes int, report doctor.Report) {
	n.Run(s.t.Context(), func(_ context.Context, onReport func(doctor.Report)) {
		for range 4 * minutes {
			onReport(report)
			time.Sleep(15 * time.Second)
		}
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
		for i, report := range []doctor.Report{faulty, faulty, faulty, faulty, healthy, healthy, healthy} {
			s.run(managers[i%2], 1, report)
		}
		s.want("a", "2m0s Fault: x; 5m0s Resolved: x")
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
		s.run(s.manager(), 1, healthy)
		s.want("a", "6m0s Fault: x; 6m15s Resolved: x")
		s.want("b", "2m0s Fault: x; 4m0s Resolved: x")
		if all, beats := notify.Findings(s.node.Store.View()), len(s.got["heartbeat"]); len(all) > 0 || beats != 7*4 {
			s.t.Errorf("got %v and %d heartbeats", all, beats)
		}
	})
}

func TestNotifier_withholdsTheHeartbeatWhileNoMessageGetsOut(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.hangs["a"], s.hangs["b"] = true, true
		s.run(s.manager(), 3, faulty)
		clear(s.got)
		s.run(s.manager(), 5, faulty)
		s.hangs["b"] = false
		s.run(s.manager(), 1, faulty)
		s.want("heartbeat", "8m15s ; 8m30s ; 8m45s ")
	})
}

func TestNotifier_reportsOnlyTheLackOfALeaderWithoutOne(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		follower := s.manager()
		s.run(follower, 10, doctor.Report{HasNoLeader: true, Findings: []finding.Finding{{Cause: "x"}, {Check: finding.Quorum, Cause: "q"}}})
		s.run(follower, 5, doctor.Report{})
		s.want("a", "2m0s Fault: q; 11m0s Resolved: q")
		s.want("heartbeat", "")
	})
}

func TestNotifier_takesTheFirstSentenceAsTitle(t *testing.T) {
	withSwarm(t, func(s *swarm) {
		s.run(s.manager(), 3, doctor.Report{IsLeader: true, Findings: []finding.Finding{{Cause: "Node n1.example.com is down. It had tasks."}}})
		s.want("a", "2m0s Fault: Node n1.example.com is down")
	})
}
