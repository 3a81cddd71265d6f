package replacement

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// operationID is the ID of each operation in these tests.
const operationID = "op"

// fixture is a store with the nodes n1, n2 and n3, the service shop_web, and the volume data on n1.
type fixture struct {
	*testing.T
	store *store.Store
	now   time.Time
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{T: t, store: storetest.New(t), now: time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)}
	can := extension.Capabilities{Skep: true, EngineAPI: "full", MovesVolumes: true}
	for _, id := range []string{"n1", "n2", "n3"} {
		description := &swarmv1.NodeDescription{Hostname: id, Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()}}
		ready := &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}
		f.do(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{Id: id, Description: description, Status: ready})
		})
	}
	web := &swarmv1.Annotations{Name: "shop_web", Labels: map[string]string{swarmv1.LabelStack: "shop"}}
	task := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "web"}}}
	spec := &swarmv1.ServiceSpec{Annotations: web, Task: task}
	f.do(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Service{Id: "web", Spec: spec})
	})
	f.do(func(tx *store.Tx) error {
		return records.Put(tx, &localvolume.Record{
			Name: "data", State: localvolume.Placed, Node: node("n1"), Created: true, Token: "token", Owner: "shop_db",
		})
	})
	return f
}

func node(id string) localvolume.Node { return localvolume.Node{ID: id, Hostname: id} }

func (f *fixture) try(change func(*store.Tx) error) error { return f.store.Update(f.Context(), change) }

func (f *fixture) do(change func(*store.Tx) error) {
	f.Helper()
	if err := f.try(change); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) record() *localvolume.Record { return records.Get(f.store.View(), "data") }

func (f *fixture) operation() *records.Operation {
	return records.OperationOf(f.store.View(), operationID)
}

func (f *fixture) setState(id string, state swarmv1.NodeStatus_State) {
	f.do(func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get(id))
		n.Status = &swarmv1.NodeStatus{State: state}
		return tx.Update(n)
	})
}

func (f *fixture) isHeld() bool {
	return skeplabel.IsHeld(f.store.View().Services.Get("web").GetSpec())
}

// startMove stores a move to n2, without the checks of StartMove.
func (f *fixture) startMove(m localvolume.Move) {
	m.ID = operationID
	m.To = node("n2")
	m.Phase = localvolume.Checking
	f.do(func(tx *store.Tx) error { return setMoves(tx, []*localvolume.Record{f.record()}, &m) })
}

// startFailover lets n1 die, and begins a failover to a standby on n2.
func (f *fixture) startFailover() {
	f.Helper()
	standby := &localvolume.Standby{ID: "s", Node: node("n2"), Time: f.now.Add(-time.Minute), Tokens: map[string]string{"data": "token"}}
	f.do(func(tx *store.Tx) error { return records.PutStandby(tx, standby) })
	f.setState("n1", swarmv1.NodeStatus_DOWN)
	f.startMove(localvolume.Move{Kind: localvolume.FailoverMove, Standby: standby.ID})
}

func (f *fixture) startRestore(loads ...localvolume.Load) {
	f.Helper()
	h := &localvolume.Handover{
		ID: operationID, Kind: localvolume.RestoreMove, Loads: loads, Stacks: []string{"shop"}, Command: skeplabel.HeldByRestore,
	}
	f.do(func(tx *store.Tx) error { return StartHandover(tx, h, f.now) })
}

func loadOn(id string) localvolume.Load {
	return localvolume.Load{Names: []string{"data"}, Node: node(id)}
}

// install takes the operation to the phase Installing.
func (f *fixture) install() {
	f.Helper()
	for _, phase := range []localvolume.MovePhase{localvolume.Stopping, localvolume.Installing} {
		f.do(func(tx *store.Tx) error {
			_, err := Enter(tx, operationID, phase, func(*localvolume.Record) {})
			return err
		})
	}
}

func (f *fixture) commit(result Result) {
	f.Helper()
	f.install()
	f.do(func(tx *store.Tx) error { return Commit(tx, operationID, result, f.now) })
}

func (f *fixture) fail() (hasEnded bool) {
	f.Helper()
	f.do(func(tx *store.Tx) (err error) {
		hasEnded, err = Fail(tx, operationID, errors.New("no room"), nil, f.now)
		return err
	})
	return hasEnded
}

// lostWrites returns the nodes and places of the copies that have the writes which a failover has lost.
func (f *fixture) lostWrites() (found []string) {
	r := f.record()
	for _, c := range r.Copies {
		if records.HasLostWrites(f.store.View(), r, &c) {
			found = append(found, c.Node.ID+"/"+c.Place)
		}
	}
	return found
}

// starts begins an operation of each source that brings the data to n2.
func starts() map[string]func(*fixture) {
	return map[string]func(*fixture){
		"a move":              func(f *fixture) { f.startMove(localvolume.Move{}) },
		"a move to a standby": func(f *fixture) { f.startMove(localvolume.Move{Standby: "s"}) },
		"a failover":          (*fixture).startFailover,
		"a restore":           func(f *fixture) { f.startRestore(loadOn("n2")) },
	}
}

func TestCommit_makesTheTargetTheHomeAndKeepsTheFormerOne(t *testing.T) {
	for name, start := range starts() {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			start(f)
			f.commit(Result{})
			if r := f.record(); r.Node.ID != "n2" || r.CopyOn("n1") == nil || f.operation() != nil {
				t.Errorf("the record is %+v", r)
			}
			if hasLost := len(f.lostWrites()) > 0; hasLost != (name == "a failover") {
				t.Errorf("the copies with lost writes are %v", f.lostWrites())
			}
		})
	}
}

func TestFail_undoesEachOperationBeforeItsInstallation(t *testing.T) {
	for name, start := range starts() {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			start(f)
			if !f.fail() || f.record().Node.ID != "n1" || f.operation() != nil {
				t.Errorf("the record is %+v", f.record())
			}
		})
	}
}

func TestObstacle_blamesATargetThatIsDown(t *testing.T) {
	for name, start := range starts() {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			start(f)
			f.setState("n2", swarmv1.NodeStatus_DOWN)
			err := Obstacle(f.store.View(), f.operation())
			if _, ok := errors.AsType[*localvolume.TargetError](err); !ok {
				t.Errorf("the obstacle is %v", err)
			}
		})
	}
}

func TestRestore_withoutDataPassesAllStepsAndCanAlwaysBeUndone(t *testing.T) {
	f := newFixture(t)
	f.startRestore()
	f.install()
	if !f.isHeld() || !f.fail() || f.isHeld() {
		t.Errorf("after the failure, the operation is %+v, and its service is held: %v", f.operation(), f.isHeld())
	}
	f.startRestore()
	f.commit(Result{})
	if h := records.HandoverOf(f.store.View(), operationID); h.Ended.IsZero() || h.Error != "" {
		t.Errorf("the result is %+v", h)
	}
}

func TestRestore_thatIsInstallingEndsOnlyByAUserAfterAFailure(t *testing.T) {
	f := newFixture(t)
	f.startRestore(loadOn("n1"))
	f.install()
	cancel := func(tx *store.Tx) error { return Cancel(tx, "data", f.now) }
	if err := f.try(cancel); !errdefs.IsConflict(err) {
		t.Errorf("a cancel while files are replaced: %v", err)
	}
	if f.fail() || !f.isHeld() {
		t.Fatal("the failure has undone the restore")
	}
	f.do(cancel)
	if f.operation() != nil || f.isHeld() {
		t.Errorf("after the cancel, the operation is %+v, and its service is held: %v", f.operation(), f.isHeld())
	}
}

func TestImport_thatHasLostItsHandoverIsUndone(t *testing.T) {
	f := newFixture(t)
	f.startMove(localvolume.Move{Kind: localvolume.ImportMove})
	if err := Obstacle(f.store.View(), f.operation()); err == nil || !f.fail() || f.record().Move != nil {
		t.Errorf("the obstacle is %v, and the record %+v", err, f.record())
	}
}

func TestLostWrites_areNotWhatTheFailoverHasSetAsideOnItsTarget(t *testing.T) {
	f := newFixture(t)
	f.startFailover()
	f.commit(Result{Installed: localvolume.Installed{Older: map[string]string{"data": "data.older"}}})
	if got := f.lostWrites(); !slices.Equal(got, []string{"n1/"}) {
		t.Errorf("the copies with lost writes are %v", got)
	}
}

func TestLostWrites_stayKnownWhenARestoreRenamesTheirCopy(t *testing.T) {
	f := newFixture(t)
	f.startFailover()
	f.commit(Result{})
	f.setState("n1", swarmv1.NodeStatus_READY)
	f.now = f.now.Add(time.Hour)
	f.startRestore(loadOn("n1"))
	f.commit(Result{Installed: localvolume.Installed{Older: map[string]string{"data": "data.older"}}})
	if got := f.lostWrites(); !slices.Equal(got, []string{"n1/data.older"}) {
		t.Errorf("the copies with lost writes are %v", got)
	}
	// The previous version takes each entry of "copies" for a volume with the record's name.
	if stored := string(f.record().Encode()); !strings.Contains(stored, `"renamed":[{"node":{"id":"n1"`) {
		t.Errorf("the stored record is %s", stored)
	}
}

func TestFailover_removesEarlierOnesThatHaveNothingToReport(t *testing.T) {
	f := newFixture(t)
	for id, age := range map[string]time.Duration{"recent": time.Hour, "settled": 48 * time.Hour, "unsettled": 72 * time.Hour} {
		earlier := &localvolume.Failover{ID: id, At: f.now.Add(-age)}
		earlier.SetVolumes([]string{"data"})
		f.do(func(tx *store.Tx) error { return records.PutJSON(tx, localvolume.FailoverKind, id, earlier) })
	}
	r := f.record()
	r.AddCopy(localvolume.Copy{Node: node("n3"), Origin: localvolume.Abandoned, Since: f.now.Add(-72 * time.Hour)})
	f.do(func(tx *store.Tx) error { return records.Put(tx, r) })
	f.startFailover()
	f.commit(Result{})
	var left []string
	for _, kept := range records.Failovers(f.store.View()) {
		left = append(left, kept.ID)
	}
	slices.Sort(left)
	if !slices.Equal(left, []string{operationID, "recent", "unsettled"}) {
		t.Errorf("the failovers are %v", left)
	}
}
