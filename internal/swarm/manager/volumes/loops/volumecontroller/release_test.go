package volumecontroller_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// beginMigration starts the job migrate of the stack shop, on another node than n1.
func (s *swarm) beginMigration() {
	s.Helper()
	job := &swarmv1.Service{Id: "migrate", JobStatus: &swarmv1.JobStatus{JobIteration: &swarmv1.Version{}}, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "migrate", Labels: map[string]string{swarmv1.LabelStack: "shop"}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "db"}}},
		Mode:        &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}},
	}}
	constrained("node.id!=n1")(job.GetSpec())
	s.do(func(tx *store.Tx) error { return tx.Create(job) })
	s.pass(2 * time.Second)
}

// migrate runs that job to its end. It writes some content to the volume data on n1.
func (s *swarm) migrate(content string) {
	s.Helper()
	s.beginMigration()
	s.fill("n1", "data", content)
	s.do(func(tx *store.Tx) error {
		t := store.Copy(tx.Tasks.Get(s.wanted("migrate")[0].GetId()))
		t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_COMPLETE}
		return tx.Update(t)
	})
}

func (s *swarm) lacksRelease() bool {
	return datagroup.StandbyStatus(s.store.View(), time.Now())["data"].LacksRelease
}

func (s *swarm) runsOfMigration() uint64 {
	return 1 + s.store.View().Services.Get("migrate").GetJobStatus().GetJobIteration().GetIndex()
}

func TestStandby_getsAMigrationAtOnce(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop(labeled(skeplabel.Standby, "1h"), failingOver)
		s.migrate("migrated")
		if !s.lacksRelease() {
			s.Error("the standby is said to have the migration already")
		}
		s.wantStandbys(copyTime+2*time.Second, "n2 migrated")
		if s.lacksRelease() {
			s.Error("the standby is said to lack the migration")
		}
		s.setUp("n1", false)
		s.wantHome(2*time.Minute, "n2")
		if runs := s.runsOfMigration(); runs != 1 {
			s.Errorf("the migration has had %d runs", runs)
		}
	})
}

func TestFailover_runsAMigrationAgainThatItHasUndone(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		s.migrate("migrated")
		s.setUp("n1", false)
		s.wantHome(2*time.Minute, "n2")
		s.wantContent("n2", "data", "rows")
		if runs := s.runsOfMigration(); runs != 2 || len(s.wanted("migrate")) != 2 {
			s.Errorf("the migration has had %d runs, and its tasks are %v", runs, s.wanted("migrate"))
		}
	})
}

func TestFailover_beginsAMigrationAgainThatIsStillRunning(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		s.beginMigration()
		first := s.wanted("migrate")[0].GetId()
		s.setUp("n1", false)
		s.wantHome(2*time.Minute, "n2")
		if wanted := s.wanted("migrate"); s.runsOfMigration() != 2 || len(wanted) != 1 || wanted[0].GetId() == first {
			s.Errorf("the tasks of the migration are %v", wanted)
		}
	})
}

func TestStandby_isRenewedWhenItsDatabaseFirstBecomesReady(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.readiness = extension.Awaited
		s.shop(labeled(skeplabel.Standby, "1h"), failingOver)
		s.wantForecast("n1", "the copy is from before service db first became ready")
		s.fill("n1", "data", "created")
		s.do(func(tx *store.Tx) error {
			task := store.Copy(tx.Tasks.Get(s.wanted("db")[0].GetId()))
			task.Status = proto.CloneOf(task.GetStatus())
			task.Status.Message = extension.Ready.Message()
			return tx.Update(task)
		})
		s.wantStandbys(copyTime+2*time.Second, "n2 created")
		s.wantForecast("n1", "is back")
	})
}
