package doctor_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/ops/statusreport"
)

// The tests of package statusreport are here, because they need a swarm that a doctor examines.

func (s *swarm) status() swarmstatus.Status {
	facts, report, _ := s.n(1).Glance(s.t.Context())
	return statusreport.New(facts, report)
}

func (s *swarm) transact(change func(*store.Tx) error) {
	if err := s.store.Update(s.t.Context(), change); err != nil {
		s.t.Fatal(err)
	}
}

func (s *swarm) label(service, name, value string) {
	s.transact(func(tx *store.Tx) error {
		changed := proto.CloneOf(tx.Services.Get(service))
		changed.Spec.Annotations.Labels[name] = value
		return tx.Update(changed)
	})
}

func (s *swarm) endTask(id string) {
	s.transact(func(tx *store.Tx) error {
		ended := proto.CloneOf(tx.Tasks.Get(id))
		ended.DesiredState = swarmv1.TaskState_SHUTDOWN
		ended.Status.State = swarmv1.TaskState_SHUTDOWN
		return tx.Update(ended)
	})
}

// withFailover adds the stack shop, with the service and the volume v0 on n4, and a standby on n3 that may take over.
func withFailover(s *swarm) {
	can := extension.Capabilities{Skep: true, EngineAPI: "full", MovesVolumes: true, Networks: true}
	for _, m := range s.machines {
		m.changeRecord(func(n *swarmv1.Node) { n.Description.Engine.Plugins = can.Plugins() })
	}
	withShop(1, "id4")(s)
	s.label("v0", "skep.failover", "auto")
	s.transact(func(tx *store.Tx) error {
		r := records.Get(tx.View, "v0")
		r.Node.Hostname = "n4"
		r.Owner = "v0"
		r.Created = true
		l := localvolume.Lease{
			ID: "l", Home: r.Node, Standby: "a", Witness: localvolume.Node{ID: "id3", Hostname: "n3"}, Volumes: []string{"v0"}, State: localvolume.Held,
		}
		return errors.Join(records.Put(tx, r), records.PutJSON(tx, localvolume.LeaseKind, l.ID, l))
	})
}

func rowOf(status swarmstatus.Status) string {
	stack := status.Stack("shop")
	return fmt.Sprintf("%s | %s | %s (%s) | %s", stack.Tasks.Text, stack.Homes, stack.Protection.Text, stack.Protection.Level, stack.Saved.Text)
}

func TestStatus_marksWhatIsMissing(t *testing.T) {
	for want, cause := range map[string]func(*swarm){
		"1/1 | [n4] | STAYS DOWN: no standby (bad) | NONE":  withShop(0, "id4"),
		"1/1 | [n4] | STAYS DOWN: no failover (bad) | NONE": withShop(1, "id4"),
		"1/1? | [n4] | STAYS DOWN: no standby (bad) | NONE": func(s *swarm) {
			withShop(0, "id4")(s)
			s.n(4).frozen.Store(true)
		},
		"0/1 | [n4] | IS DOWN (bad) | NONE": func(s *swarm) {
			withShop(0, "id4")(s)
			s.n(4).goDown()
		},
		"0/1 | [n4] | NOT CHECKED: no task (warning) | turned off": func(s *swarm) {
			withShop(0, "id4")(s)
			s.label("v0", "skep.snapshot", "false")
			s.endTask("v0")
		},
		"stopped | [n4] | STAYS DOWN: no standby (bad) | NONE": func(s *swarm) {
			withShop(0, "id4")(s)
			s.label("v0", "skep.stop", "true")
			s.endTask("v0")
		},
	} {
		inSwarm(t, 5, 3, func(s *swarm) {
			cause(s)
			status := s.status()
			if got := rowOf(status); got != want || status.Messages.Text != "NONE" {
				t.Errorf("got %q and the messages %q, want %q", got, status.Messages.Text, want)
			}
		})
	}
}

func TestStatus_ofAStoppedStackHasNoFault(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id4")(s)
		s.endTask("v0")
		want(t, "without the label", s.status().Faults, "replicas: runs 0 of 1")
		s.label("v0", "skep.stop", "true")
		want(t, "with the label", s.status().Faults)
	})
}

func TestStatus_comesWithinASecondWithoutALeaderAndWithDeadNodes(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id4")(s)
		s.n(1).leader = ""
		s.n(2).frozen.Store(true)
		s.n(3).frozen.Store(true)
		began := time.Now()
		status := s.status()
		if took := time.Since(began); took > 700*time.Millisecond { // the route may wait for the leader before
			t.Errorf("it took %s", took)
		}
		want(t, "faults", status.Faults, "quorum: has a leader", "node n2: not answered", "node n3: not answered")
		if got := status.Machines.Text; got != "3 of 5 machines (n2 not answering and n3 not answering)" {
			t.Errorf("got %q", got)
		}
	})
}

func TestOutage_saysWhenAStackReturnsAndWhatItLoses(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withFailover(s)
		if got := s.examine().Outages; len(got) > 0 {
			t.Fatalf("a stack that runs has the outages %+v", got)
		}
		s.n(4).goDown()
		s.transact(func(tx *store.Tx) error {
			l := records.LeaseOf(tx.View, "v0")
			l.State = localvolume.Revoked
			l.LastContact = time.Now()
			return records.PutJSON(tx, localvolume.LeaseKind, l.ID, l)
		})
		time.Sleep(18 * time.Second)
		const want = "shop is down, and returns on n3 in about 40s: its data is on n4, which is down. " +
			"[{The writes after 2000-01-01 00:00:00 UTC will be missing. } {There is nothing to do. }]"
		outages := s.status().Outages
		if len(outages) != 1 || fmt.Sprint(outages[0].Headline(), " ", outages[0].Details()) != want {
			t.Errorf("got %+v", outages)
		}
		during := s.status()
		if got := during.Stack("shop").Losses[0].Answer.Text; !strings.HasPrefix(got, "NOT CHECKED") {
			t.Errorf("the loss of another machine: got %q", got)
		}

		for _, m := range s.machines {
			m.leader = ""
		}
		if got := s.status().Outages; len(got) != 1 || !strings.HasSuffix(got[0].Headline(), "the swarm has no leader.") || got[0].To != "" {
			t.Errorf("without a leader: got %+v", got)
		}
	})
}

func TestOutage_includesTheTimeThatTheServicesTookToBecomeReady(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withFailover(s)
		s.n(4).goDown()
		without := s.status().Outages[0].ReturnsIn
		s.transact(func(tx *store.Tx) error {
			slow := proto.CloneOf(tx.Tasks.Get("v0"))
			extension.SetNotes(slow, extension.TaskNotes{StartTime: 25 * time.Second})
			return tx.Update(slow)
		})
		if got := s.status().Outages[0].ReturnsIn; got != without+25*time.Second {
			t.Errorf("got %s, and %s for a quick service", got, without)
		}
	})
}

func TestOutage_namesTheWaysOutIfNoStandbyTakesOver(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id4")(s)
		s.n(4).goDown()
		outages := s.examine().Outages
		if len(outages) != 1 || outages[0].To != "" || outages[0].Details()[0].Text != "You can bring the node back." {
			t.Errorf("got %+v", outages)
		}
	})
}

func TestStatus_showsAUserOnlyTheStacksOfItsRole(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id4")(s)
		s.endTask("v0")
		s.n(5).goDown()
		for stack, want := range map[string]string{"shop": "1 stacks, 1 faults, 1 hidden", "blog": "0 stacks, 0 faults, 2 hidden"} {
			status := s.status()
			statusreport.Limit(&status, &access.User{Role: access.Viewer, Stacks: []string{stack}})
			got := fmt.Sprintf("%d stacks, %d faults, %d hidden", len(status.Stacks), len(status.Faults), status.HiddenFaults)
			if got != want || stack == "blog" && strings.Contains(fmt.Sprintf("%+v", status), "shop") {
				t.Errorf("%s: got %s, want %s: %+v", stack, got, want, status)
			}
		}
	})
}
