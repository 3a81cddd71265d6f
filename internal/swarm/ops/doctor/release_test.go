package doctor_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/history"
)

// addShopWeb adds the service of addWeb to the stack shop, in deploy 1.
func (s *swarm) addShopWeb() {
	s.addWeb(swarmv1.UpdateStatus_UNKNOWN)
	labelWeb(map[string]string{swarmv1.LabelStack: "shop"})(s)
	s.deploy(history.Deploy{Number: 1, Outcome: history.OK}, s.newVersion)
}

// deploy records a deploy of the stack shop that changes the service web, with work between its beginning and its end.
func (s *swarm) deploy(d history.Deploy, work func()) {
	time.Sleep(time.Second)
	s.create(&swarmv1.Resource{Id: string(rune('0' + d.Number)), Kind: history.Kind, Annotations: history.Annotations("shop", d.Number)})
	time.Sleep(time.Second)
	work()
	time.Sleep(time.Second)
	d.Changes = []history.Change{{Service: "web"}}
	record := history.Record{Deploy: d}
	if d.Outcome == history.OK {
		record.Services = []history.StoredService{{Spec: history.Spec{ServiceSpec: s.store.View().Services.Get("s").GetSpec()}}}
	}
	resource := store.Copy(s.store.View().Resources.Get(string(rune('0' + d.Number))))
	resource.Payload, _ = record.Payload() // it has only plain values
	s.update(resource)
	time.Sleep(time.Second)
}

func (s *swarm) newVersion() {
	s.changeWeb(func(web *swarmv1.Service) {
		web.Spec = proto.CloneOf(web.Spec)
		web.Spec.Task = &swarmv1.TaskSpec{ForceUpdate: web.Spec.GetTask().GetForceUpdate() + 1}
		web.Deployment = &swarmv1.Deployment{At: timestamppb.Now()}
	})
}

func (s *swarm) pauseUpdate() {
	s.newVersion()
	s.changeWeb(func(web *swarmv1.Service) {
		web.UpdateStatus = &swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED}
	})
}

// failJob makes the service a job without a schedule, whose run fails.
func (s *swarm) failJob() {
	s.changeWeb(func(job *swarmv1.Service) {
		job.Spec = proto.CloneOf(job.Spec)
		job.Spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}}
		run := &swarmv1.Version{Index: job.GetJobStatus().GetJobIteration().GetIndex() + 1}
		job.JobStatus = &swarmv1.JobStatus{JobIteration: run, LastExecution: timestamppb.Now()}
	})
	s.crash(1, time.Second)
}

func TestExamine_namesTheWayBackFromABadRelease(t *testing.T) {
	good := history.Deploy{Number: 2, Outcome: history.OK}
	failed := history.Deploy{Number: 2, Outcome: history.Failed}
	rollback := history.Deploy{Number: 3, Outcome: history.OK, Restores: 1}
	const whole = "To undo deploy 2, run skep rollback shop --to 1."
	const none = "logs web."
	const noFault = ""
	for name, c := range map[string]struct {
		happens func(*swarm)
		ending  string // of the remedy
	}{
		"a paused deploy":    {func(s *swarm) { s.deploy(failed, s.pauseUpdate) }, whole},
		"a failed migration": {func(s *swarm) { s.deploy(failed, s.failJob) }, whole},
		"a crash loop after a deploy": {func(s *swarm) {
			s.deploy(good, s.newVersion)
			s.crash(3, time.Second)
		}, whole},
		"a crash loop much later": {func(s *swarm) {
			s.deploy(good, s.newVersion)
			time.Sleep(48 * time.Hour)
			s.crash(3, time.Second)
		}, none},
		"a crash loop after the first deploy": {func(s *swarm) { s.crash(3, time.Second) }, none},
		"a crash loop after a rollback": {func(s *swarm) {
			s.deploy(good, s.newVersion)
			s.deploy(rollback, s.newVersion)
			s.crash(3, time.Second)
		}, none},
		"a paused update by hand": {func(s *swarm) {
			s.deploy(good, s.newVersion)
			s.pauseUpdate()
		}, "docker service rollback web."},
		"a paused docker stack deploy": {func(s *swarm) {
			s.pauseUpdate()
			s.changeWeb(func(web *swarmv1.Service) { web.Deployment = &swarmv1.Deployment{Id: "x"} })
		}, "docker stack deploy with the earlier file."},
		"a migration that was rolled back": {func(s *swarm) {
			s.deploy(failed, s.failJob)
			s.deploy(rollback, func() {})
		}, noFault},
		"a migration that was rolled back at once": {func(s *swarm) {
			s.deploy(history.Deploy{Number: 2, Outcome: history.RolledBack}, s.failJob)
		}, noFault},
		"a migration that fails again": {func(s *swarm) {
			s.deploy(failed, s.failJob)
			s.deploy(rollback, func() {})
			s.deploy(history.Deploy{Number: 4, Outcome: history.Failed}, s.failJob)
		}, "To undo deploy 4, run skep rollback shop --to 3."},
	} {
		inSwarm(t, 5, 1, func(s *swarm) {
			s.addShopWeb()
			c.happens(s)
			var remedies string
			for _, f := range s.n(1).ExamineQuickly(s.t.Context()).Findings {
				remedies += f.Remedy
			}
			if !strings.HasSuffix(remedies, c.ending) || c.ending == noFault && remedies != "" {
				t.Errorf("%s: got %q, want the ending %q", name, remedies, c.ending)
			}
		})
	}
}

func TestExamine_saysWhatIsLostWithANode(t *testing.T) {
	inSwarm(t, 5, 1, func(s *swarm) {
		withShop(1, "id4", "id4")(s)
		s.n(4).goDown()
		const want = "To give the node up, and with it the only current copy of v1 and the writes to v0 that no standby has, " +
			"run docker node rm n4."
		if remedy := s.examine().Findings[0].Remedy; !strings.HasSuffix(remedy, want) {
			t.Errorf("got %q", remedy)
		}
	})
}

func TestExamine_namesANodeByItsIDIfItsHostnameWouldNotDo(t *testing.T) {
	for _, hostname := range []string{"n5", "id5", "n4; reboot", "--force"} {
		inSwarm(t, 5, 1, func(s *swarm) {
			s.n(4).changeRecord(func(n *swarmv1.Node) { n.Description.Hostname = hostname })
			s.n(4).goDown()
			if remedy := s.examine().Findings[0].Remedy; !strings.HasSuffix(remedy, "docker node rm id4.") {
				t.Errorf("%s: got %q", hostname, remedy)
			}
		})
	}
}
