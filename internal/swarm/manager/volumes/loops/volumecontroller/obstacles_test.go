package volumecontroller_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has one table of obstacles, which each way of replacing data must meet in the same manner.

// way makes data on n2 current, in place of the rows of db on n1. That service has a volume and a directory.
type way struct {
	name string
	// options are those of db, and prepare brings the swarm into the state in which a user would run the command.
	options []option
	prepare func(*swarm)
	command func(*swarm) error
	// content is what n2 gets.
	content string
	phases  []localvolume.MovePhase
}

const (
	memory = 2 << 30
	// ofStandby is the content of the standbys, and latest that of the home.
	ofStandby, latest = "rows", "more rows"
)

func reservingMemory(spec *swarmv1.ServiceSpec) {
	spec.Task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: memory}}
}

func failingOver(spec *swarmv1.ServiceSpec) {
	spec.Annotations.Labels[skeplabel.Failover] = skeplabel.FailoverAuto
}

func (s *swarm) setMemory(node string, bytes int64) {
	s.changeNode(node, func(n *swarmv1.Node) {
		n.Description = proto.CloneOf(n.GetDescription())
		n.Description.Resources = &swarmv1.Resources{MemoryBytes: bytes}
	})
}

func (s *swarm) scale(service string, count uint64) {
	s.do(func(tx *store.Tx) error {
		next := store.Copy(tx.Services.Get(service))
		next.Spec = proto.CloneOf(next.GetSpec())
		replicas(count)(next.GetSpec())
		return tx.Update(next)
	})
}

// moveToN2 returns the result of a move.
func (s *swarm) moveToN2() error {
	if err := s.startMove(replacement.MoveRequest{Volume: "data", To: "n2"}); err != nil {
		return err
	}
	if err := records.Await(s.Context(), s.store, func(v *store.View) bool { return records.Get(v, "data").Move == nil }); err != nil {
		return err
	}
	if why := s.record("data").LastMove.Error; why != "" {
		return errors.New(why)
	}
	return nil
}

func allWays() []way {
	short := []localvolume.MovePhase{localvolume.Checking, localvolume.Stopping, localvolume.Installing}
	return []way{
		{name: "move", command: (*swarm).moveToN2, content: latest, phases: append(slices.Clone(short), localvolume.Copying)},
		{name: "move to the standby", options: []option{withStandby(), failingOver}, command: (*swarm).moveToN2, content: latest, phases: short},
		{
			name: "failover", options: []option{withStandby()}, command: (*swarm).failOver, content: ofStandby, phases: short,
			prepare: func(s *swarm) { s.setUp("n1", false) },
		},
		{
			name: "import", content: saved, phases: short,
			prepare: func(s *swarm) { s.scale("db", 0) },
			command: func(s *swarm) error { return s.handOver(importOf(loadOn("n2", "data", directory))) },
		},
		{
			name: "restore", content: saved, phases: short,
			command: func(s *swarm) error { return s.handOver(s.restoreOf(loadOn("n2", "data", directory))) },
		},
	}
}

// trial is a way in a swarm.
type trial struct {
	*swarm
	way way
	// task is the ID of the task of db before the command.
	task string
}

func newTrial(s *swarm, w way) trial {
	s.Helper()
	for _, node := range []string{"n1", "n2", "n3"} {
		s.setMemory(node, memory)
	}
	s.member("db", append([]option{mounting("data", directory), reservingMemory}, w.options...)...)
	s.wantRunning("db", "n1")
	s.fill("n1", "data", latest)
	s.fill("n1", directory, latest)
	return trial{s, w, s.wanted("db")[0].GetId()}
}

func (t trial) start() *request {
	if t.way.prepare != nil {
		t.way.prepare(t.swarm)
	}
	t.pass(time.Second)
	return begin(func() error { return t.way.command(t.swarm) })
}

// wantRefused runs the command, and checks that it has failed before it has stopped a task or installed anything.
func (t trial) wantRefused(part string) {
	t.Helper()
	var hasStopped atomic.Bool
	t.onPhase(localvolume.Stopping, func() { hasStopped.Store(true) })
	t.wantError(t.result(t.start()), part)
	if hasStopped.Load() {
		t.Error("the refusal came after the stop")
	}
	for _, name := range []string{"data", directory} {
		t.wantContent("n1", name, latest)
		t.wantContent("n2", name, "")
		if r := t.record(name); r.Node.ID != "n1" || r.Move != nil {
			t.Errorf("the record is %s", r.Encode())
		}
	}
	if t.way.prepare == nil && !tasks.Wanted(t.store.View().Tasks.Get(t.task)) {
		t.Error("the task was replaced")
	}
}

// wantDone checks that db runs on n2 with the new data, and that the former data is an older copy.
func (t trial) wantDone(r *request) {
	t.Helper()
	if err := t.result(r); err != nil {
		t.Fatal(err)
	}
	t.scale("db", 1)
	t.wantRunning("db", "n2")
	for _, name := range []string{"data", directory} {
		t.wantContent("n2", name, t.way.content)
	}
	t.wantKept(directory, latest)
	if t.way.name != "move to the standby" { // the new standby takes the place of the volume that this move leaves
		t.wantKept("data", latest)
	}
}

// onPhase calls f when a transaction stores a phase.
func (s *swarm) onPhase(phase localvolume.MovePhase, f func()) {
	observe := func(transaction *swarmv1.InternalRaftRequest) {
		for _, action := range transaction.GetAction() {
			if r := localvolume.Decode(action.GetResource()); r != nil && r.Move != nil && r.Move.Phase == phase {
				f()
			}
		}
	}
	s.onWrite.Store(&observe)
}

// changeLeaderAt runs the command, and lets the leader fail at the moment that arm chooses. arm gets the function for that.
func (t trial) changeLeaderAt(arm func(fail func())) {
	t.Helper()
	var hasFailed atomic.Bool
	endTerm := t.endTerm
	arm(func() {
		hasFailed.Store(true)
		endTerm()
	})
	r := t.start()
	t.pass(settleTime)
	if !hasFailed.Load() || t.record("data").Move == nil {
		t.Fatalf("the leader has not failed during the operation: %s", t.record("data").Encode())
	}
	t.resign()
	t.lead()
	t.wantDone(r)
}

func obstaclesOf(w way) map[string]func(trial) {
	all := map[string]func(trial){
		"none": func(t trial) { t.wantDone(t.start()) },
		"a plain container with the volume": func(t trial) {
			t.engines.change("n2", func(d *disk) {
				d.volumes["data"] = ""
				d.writers = []string{"psql"}
			})
			t.wantRefused("container psql on n2")
		},
		"a task that stops slowly": meetSlowTask,
		"a mount point":            meetMountPoint,
		"a full disk":              meetFullDisk,
		"too little memory": func(t trial) {
			t.setMemory("n2", memory-1)
			t.wantRefused("insufficient resources")
		},
		"a new leader after the installation": func(t trial) {
			t.changeLeaderAt(func(fail func()) { t.engines.change("n2", func(d *disk) { d.onInstalled = fail }) })
		},
	}
	for _, phase := range w.phases {
		all["a new leader while "+string(phase)] = func(t trial) {
			t.changeLeaderAt(func(fail func()) { t.onPhase(phase, fail) })
		}
	}
	return all
}

// meetSlowTask checks that nothing is installed beside a task that still stops. The home of a failover is lost, so there it is a
// reader on the target.
func meetSlowTask(t trial) {
	if t.way.name == "failover" {
		t.deploy("monitor", mounting("data:ro"), func(spec *swarmv1.ServiceSpec) {
			spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
		})
		t.pass(settleTime)
	}
	t.stuck = true
	r := t.start()
	t.pass(45 * time.Second)
	t.wantContent("n2", "data", "")
	t.stuck = false
	t.wantDone(r)
}

// meetMountPoint checks that the record follows an older copy that has to stay on the disk of its directory.
func meetMountPoint(t trial) {
	t.engines.change("n2", func(d *disk) {
		d.mountPoints = []string{directory}
		d.volumes[directory] = "former"
	})
	t.do(func(tx *store.Tx) error {
		r := records.Get(tx.View, directory)
		r.AddCopy(localvolume.Copy{Node: localvolume.Node{ID: "n2", Hostname: "n2"}, Origin: localvolume.Moved, Since: time.Now()})
		return records.Put(tx, r)
	})
	t.wantDone(t.start())
	t.wantKept(directory, "former")
	if place := t.record(directory).Copies[len(t.record(directory).Mountable())].Place; !localvolume.IsInside(place, directory) {
		t.Errorf("the older copy is at %s, on another disk", place)
	}
}

// meetFullDisk checks the refusal. Only a failover needs no room, because its data is on that disk already.
func meetFullDisk(t trial) {
	t.engines.change("n2", func(d *disk) { d.free = 0 })
	switch t.way.name {
	case "failover":
		t.wantDone(t.start())
	case "move":
		t.wantRefused("has 0B free")
	default:
		t.wantRefused("the disk is full")
	}
}

func TestAllWays_meetTheSameObstacles(t *testing.T) {
	for _, w := range allWays() {
		for name, meet := range obstaclesOf(w) {
			t.Run(w.name+"/"+name, func(t *testing.T) {
				inSwarm(t, func(s *swarm) { meet(newTrial(s, w)) })
			})
		}
	}
}
