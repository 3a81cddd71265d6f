package doctor_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// reportsDuring returns the reports of the machine's Watch while events runs.
func (m *machine) reportsDuring(events func()) (reports []doctorreport.Report) {
	ctx, cancel := context.WithCancel(m.swarm.t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { m.Watch(ctx, func(r doctorreport.Report) { reports = append(reports, r) }) })
	events()
	synctest.Wait() // for an examination that begins just now
	cancel()
	watching.Wait()
	return reports
}

func (s *swarm) update(o store.Object) {
	if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return tx.Update(o) }); err != nil {
		s.t.Fatal(err)
	}
}

// changeWeb changes the service of addWeb.
func (s *swarm) changeWeb(change func(*swarmv1.Service)) {
	web := store.Copy(s.store.View().Services.Get("s"))
	change(web)
	s.update(web)
}

// attempt lets a new task of the service of addWeb run on n5 for a time, and then gives it a status.
func (s *swarm) attempt(lasts time.Duration, state swarmv1.TaskState, err string) {
	task := tasks.New(nil, s.store.View().Services.Get("s"), 1, "id5", time.Now())
	task.Status.State = swarmv1.TaskState_RUNNING
	s.create(task)
	time.Sleep(lasts)
	task = store.Copy(s.store.View().Tasks.Get(task.GetId()))
	task.Status = &swarmv1.TaskStatus{State: state, Err: err, Timestamp: timestamppb.Now()}
	s.update(task)
}

func (s *swarm) crash(times int, after time.Duration) {
	for range times {
		s.attempt(after, swarmv1.TaskState_FAILED, "task: non-zero exit (1)")
	}
}

func (s *swarm) hold(lasts time.Duration) { s.attempt(lasts, swarmv1.TaskState_RUNNING, "") }

// beginRun makes the service of addWeb a nightly job, and begins its next run. A bubble begins at midnight.
func (s *swarm) beginRun() {
	s.changeWeb(func(job *swarmv1.Service) {
		job.Spec.Annotations.Labels = map[string]string{"skep.schedule": "0 3 * * *"}
		job.Spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}}
		run := &swarmv1.Version{Index: job.GetJobStatus().GetJobIteration().GetIndex() + 1}
		job.JobStatus = &swarmv1.JobStatus{JobIteration: run, LastExecution: timestamppb.Now()}
	})
}

func TestWatch_examinesWithoutProbesAndNotOnFollowers(t *testing.T) {
	for leader, requests := range map[string]int64{"id1": 4, "": 4, "id2": 0} {
		inSwarm(t, 5, 3, func(s *swarm) {
			s.n(1).leader = leader
			r := s.n(1).reportsDuring(func() { time.Sleep(20 * time.Second) })[0]
			if r.IsLeader != (leader == "id1") || r.HasNoLeader != (leader == "") || r.IsLeader && len(r.Findings) > 0 {
				t.Errorf("with the leader %q, the report is %+v", leader, r)
			}
			if probes := s.packets.Load() + s.connections.Load(); probes > 0 || s.requests.Load() != requests {
				t.Errorf("with the leader %q: %d probes and %d requests", leader, probes, s.requests.Load())
			}
		})
	}
}

func TestWatch_seesACrashLoopAsOneFaultUntilItStops(t *testing.T) {
	inSwarm(t, 5, 1, func(s *swarm) {
		s.addWeb(swarmv1.UpdateStatus_UNKNOWN)
		first := time.Now().Add(20 * time.Second)
		s.crash(3, 20*time.Second)
		for _, r := range s.n(1).reportsDuring(func() { s.crash(60, 20*time.Second) }) {
			if f := r.Findings; len(f) != 1 || f[0].Key() != "replicas///service web" || !f[0].Since.Equal(first) {
				t.Fatalf("got %+v", f)
			}
		}
		s.n(1).reportsDuring(func() { s.hold(2 * time.Minute) })
		want(t, "afterwards", s.n(1).Faults())
	})
}

func TestExamine_judgesAServiceByItsRecord(t *testing.T) {
	all := []scenario{
		{name: "it runs between crashes", cause: func(s *swarm) {
			s.crash(4, 20*time.Second)
			s.hold(19 * time.Second)
		}, faults: []string{"replicas: keeps failing, and runs 1 of 1"}},
		{name: "it has crashed until its database was up", cause: func(s *swarm) {
			s.crash(4, 5*time.Second)
			s.hold(75 * time.Second)
		}},
		{name: "a deploy has mended it", cause: func(s *swarm) {
			s.crash(4, 20*time.Second)
			s.changeWeb(func(web *swarmv1.Service) { web.Spec.Task = &swarmv1.TaskSpec{ForceUpdate: 1} })
			s.hold(time.Second)
		}},
		{name: "it was killed at its limit", cause: func(s *swarm) {
			s.attempt(time.Hour, swarmv1.TaskState_FAILED, "task: non-zero exit (137): out of memory")
			s.hold(5 * time.Minute)
		}, faults: []string{"replicas: ran out of memory"}},
		{name: "its pull is slow", cause: func(s *swarm) { s.attempt(5*time.Minute, swarmv1.TaskState_PREPARING, "") },
			notes: []string{"replicas: not started yet"}},
		{name: "it was rolled back", cause: func(s *swarm) {
			s.changeWeb(func(web *swarmv1.Service) { web.UpdateStatus.State = swarmv1.UpdateStatus_ROLLBACK_COMPLETED })
			s.hold(time.Hour)
		}, notes: []string{"replicas: was rolled back"}},
		{name: "a nightly job tries again", cause: func(s *swarm) {
			s.beginRun()
			s.crash(1, time.Second)
			s.attempt(75*time.Second, swarmv1.TaskState_READY, "")
		}, faults: []string{"replicas: Job web has not succeeded"}},
		{name: "the run after a failed one goes on", cause: func(s *swarm) {
			s.beginRun()
			s.crash(1, time.Second)
			s.beginRun()
			s.hold(time.Hour)
		}, faults: []string{"replicas: Job web has not succeeded"}},
		{name: "the run after a late success goes on", cause: func(s *swarm) {
			s.beginRun()
			s.crash(3, time.Second)
			s.attempt(time.Second, swarmv1.TaskState_COMPLETE, "")
			s.beginRun()
			s.hold(time.Second)
		}},
		{name: "a run hangs", cause: func(s *swarm) {
			s.beginRun()
			s.hold(3*time.Hour + 2*time.Minute)
		}, faults: []string{"replicas: its next runs are skipped"}},
		{name: "a job is on a dead node", cause: func(s *swarm) {
			s.beginRun()
			s.hold(time.Second)
			s.n(5).goDown()
		}, faults: []string{"node n5: Job web cannot finish without that node"}},
		{name: "its data blocks a drain", cause: drainWith("waits for the volume db"), faults: []string{"replicas: blocks the drain of n5"}},
		{name: "a drain leaves no place", cause: drainWith("no suitable node"), notes: []string{"replicas: not started yet"}},
	}
	for i, c := range all {
		all[i].cause = func(s *swarm) {
			s.addWeb(swarmv1.UpdateStatus_UNKNOWN)
			c.cause(s)
		}
	}
	runScenarios(t, all)
}

// drainWith drains n5, which runs a task whose replacement is pending with an error.
func drainWith(err string) func(*swarm) {
	return func(s *swarm) {
		s.hold(time.Second)
		s.n(5).changeRecord(func(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_DRAIN })
		next := tasks.New(nil, s.store.View().Services.Get("s"), 1, "", time.Now())
		next.Status.State = swarmv1.TaskState_PENDING
		next.Status.Err = err
		extension.SetNotes(next, extension.TaskNotes{DrainedNode: "id5"})
		s.create(next)
	}
}

func TestExamine_namesAFailingHealthCheckWithoutItsOutput(t *testing.T) {
	inSwarm(t, 5, 1, func(s *swarm) {
		s.addWeb(swarmv1.UpdateStatus_UNKNOWN)
		s.attempt(time.Second, swarmv1.TaskState_STARTING, extension.CheckFailsMessage(1, "password"))
		report := s.examine()
		want(t, "faults", report.Findings, "replicas: until its health check passes")
		if strings.Contains(fmt.Sprint(report), "password") {
			t.Errorf("got %+v", report)
		}
	})
}

func TestExamine_seesANodeThatIsAwayAsOneFault(t *testing.T) {
	for name, c := range map[string]struct {
		has                 func(*swarm)
		announces, isReboot bool
		cause               string
	}{
		"dead":                   {has: withShop(2, "id4", "id4"), cause: "as a manager. Data of stack shop is on n4, which is down: v0 and v1. Service v0 runs 0"},
		"rebooting with data":    {has: withShop(2, "id4"), announces: true, cause: "Service v0 runs 0 of 1"},
		"rebooting with standby": {has: withStandby(false), announces: true, isReboot: true, cause: "the standby on n4 is stale"},
	} {
		inSwarm(t, 5, 5, func(s *swarm) {
			c.has(s)
			if c.announces {
				s.n(4).changeRecord(func(n *swarmv1.Node) {
					n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, extension.ShutdownStopping.Plugin())
				})
			}
			s.n(4).goDown()
			s.n(1).lost = []string{"id4"}
			since := time.Now()
			time.Sleep(time.Minute)
			found := s.examine().Findings
			want(t, name, found, "node n4: "+c.cause)
			if found[0].IsReboot != c.isReboot || !found[0].Since.Equal(since) {
				t.Errorf("%s: got %+v", name, found[0])
			}
		})
	}
}

func TestExamine_ignoresTheMarksOfAWorker(t *testing.T) {
	inSwarm(t, 2, 1, func(s *swarm) {
		s.n(2).posted = []finding.Finding{{Check: finding.Disk, IsEvent: true, IsReboot: true, Since: time.Unix(1, 0)}}
		if f := s.examine().Findings[0]; f.IsEvent || f.IsReboot || !f.Since.Equal(time.Now()) {
			t.Errorf("got %+v", f)
		}
	})
}

// BenchmarkWatch measures an examination of 30 simulated nodes with 1,000 running tasks and 4,000 ended ones. It
// includes the nodes' own work, but no TLS. With -cpu 1, its time is that of one processor.
func BenchmarkWatch(b *testing.B) {
	s := newSwarm(b, 30, 3)
	withShop(10, strings.Fields(strings.Repeat("id4 ", 20))...)(s)
	for i := range 100 {
		service := &swarmv1.Service{Id: fmt.Sprint("s", i), Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: fmt.Sprint("web", i)},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 10}},
		}}
		s.create(service)
		for j := range 50 {
			task := tasks.New(nil, service, uint64(j%10+1), fmt.Sprint("id", (i+j)%30+1), time.Now())
			task.Status.State = swarmv1.TaskState_RUNNING
			if j < 40 {
				task.DesiredState = swarmv1.TaskState_SHUTDOWN
				task.Status.State = swarmv1.TaskState_SHUTDOWN
			}
			s.create(task)
		}
	}
	for b.Loop() {
		if found := s.n(1).ExamineQuickly(b.Context()).Findings; len(found) > 0 {
			b.Fatal(found)
		}
	}
	share := 100 * b.Elapsed().Seconds() / float64(b.N) / doctor.ReportInterval.Seconds()
	b.ReportMetric(share, "%processor")
}
