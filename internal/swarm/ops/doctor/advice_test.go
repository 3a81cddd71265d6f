package doctor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/ops/doctor"
	"github.com/skep/skep/internal/swarm/ops/statusreport"
)

// changeData changes the record of the volume v0, which belongs to the stack shop.
func (s *swarm) changeData(change func(*localvolume.Record)) {
	s.transact(func(tx *store.Tx) error {
		r := records.Get(tx.View, "v0")
		r.Owner = "v0"
		r.Stack = "shop"
		change(r)
		return records.Put(tx, r)
	})
}

func mentions(all []finding.Finding, text string) bool {
	return slices.ContainsFunc(all, func(f finding.Finding) bool { return strings.Contains(f.Cause+" "+f.Remedy, text) })
}

func TestAdvice_aboutAFailedMoveEndsWhenTheDataIsElsewhere(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id4")(s)
		n5 := localvolume.Node{ID: "id5", Hostname: "n5"}
		s.changeData(func(r *localvolume.Record) {
			r.LastMove = &localvolume.MoveResult{ID: "m", From: r.Node, To: n5, At: time.Now(), Error: "run docker volume rm n5/v0"}
		})
		status := s.status()
		if advice := status.Stack("shop").Advice; !mentions(advice, "The move of v0 to n5 was undone") || mentions(advice, "volume rm") {
			t.Errorf("after the failure: %+v", advice)
		}
		s.changeData(func(r *localvolume.Record) { r.Node = n5 })
		if advice := s.status().Advice; mentions(advice, "undone") {
			t.Errorf("with the data on n5: %+v", advice)
		}
	})
}

func TestAdvice_removesNoDataWithoutALeader(t *testing.T) {
	for leader, want := range map[string]bool{"id1": true, "": false} {
		manager := doctor.Member{ID: "id1", Manager: true, Facts: &doctor.NodeFacts{Raft: &doctor.RaftFacts{Leader: leader}}}
		older := finding.Finding{Check: finding.Volume, Remedy: "Run docker volume rm n1/data.", DeletesData: true}
		report := doctor.Diagnose(doctor.Facts{Nodes: []doctor.Member{manager}, Swarm: &doctor.SwarmFacts{Notes: []finding.Finding{older}}})
		if mentions(report.Notes, "volume rm") != want {
			t.Errorf("with the leader %q: %+v", leader, report.Notes)
		}
	}
}

func TestStatus_givesAStackItsOwnFindings(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id4")(s)
		s.n(5).goDown()
		status := s.status()
		shop := status.Stack("shop")
		if len(shop.Faults) > 0 || !mentions(shop.Advice, "has no copy of v0") || mentions(shop.Advice, "backup of the swarm") {
			t.Errorf("got the faults %+v and the advice %+v", shop.Faults, shop.Advice)
		}

		s.n(4).goDown()
		facts, report, _ := s.n(1).Glance(s.t.Context())
		shared := finding.Finding{Check: finding.Volume, Owners: []string{"stack shop", "stack blog"}, Cause: "So does blog."}
		facts.Swarm.Consequences["id4"] = append(facts.Swarm.Consequences["id4"], shared)
		status = statusreport.New(facts, report)
		shop = status.Stack("shop")
		if len(shop.Faults) != 2 || !mentions(shop.Faults, "Node n4 is down. Data of stack shop") || mentions(shop.Faults, "docker node rm") {
			t.Errorf("without its home: %+v", shop.Faults)
		}
		statusreport.Limit(&status, &access.User{Role: access.Viewer, Stacks: []string{"shop"}})
		shop = status.Stack("shop")
		if len(shop.Faults) != 1 || mentions(shop.Faults, "blog") || mentions(shop.Advice, "No snapshot has") { // that lists all stacks
			t.Errorf("a viewer gets the faults %+v and the advice %+v", shop.Faults, shop.Advice)
		}
	})
}

func TestStatus_hasOneTimeForTheReturnOfAStack(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withFailover(s)
		s.n(4).goDown()
		status := s.status()
		if len(status.Outages) != 1 || status.Outages[0].To == "" {
			t.Fatalf("got the outages %+v", status.Outages)
		}
		hasEstimate := strings.Contains(status.Outages[0].Headline(), " in about ")
		if !hasEstimate || mentions(status.Faults, "about") || !mentions(status.Faults, "skep continues on n3 by itself") {
			t.Errorf("the outage is %+v, and the faults are %+v", status.Outages[0], status.Faults)
		}
	})
}

func TestStatus_comparesDisksOfDifferentSizesByTheirShare(t *testing.T) {
	const gib = 1 << 30
	small := doctor.Member{Hostname: "n1", Facts: &doctor.NodeFacts{Disks: []doctor.Disk{{Used: 50, Free: gib}}}}
	large := doctor.Member{Hostname: "n2", Facts: &doctor.NodeFacts{Disks: []doctor.Disk{{Used: 10, Free: gib}, {Used: 92, Free: 300 * gib}}}}
	inSwarm(t, 1, 1, func(s *swarm) {
		facts, report, _ := s.n(1).Glance(s.t.Context())
		facts.Nodes = []doctor.Member{small, large}
		status := statusreport.New(facts, report)
		got := fmt.Sprint(status.Disk, *status.Nodes[0].Disk, *status.Nodes[1].Disk)
		if want := "{n2, 92% bad} { 50 1073741824 plain} { 92 322122547200 bad}"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
