package doctor_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

type statuses = map[string]snapshot.Status

func (s *swarm) setUpSnapshots(r snapshot.Record) {
	settings, _ := json.Marshal(snapshot.Settings{Schedule: snapshot.DefaultSchedule, Since: time.Now()})
	record, _ := json.Marshal(r)
	s.create(
		&swarmv1.Secret{Id: "settings", Spec: &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: snapshot.SettingsName}, Data: settings}},
		&swarmv1.Extension{Id: "kind", Annotations: &swarmv1.Annotations{Name: snapshot.RecordKind}},
		&swarmv1.Resource{
			Id: "record", Kind: snapshot.RecordKind, Annotations: &swarmv1.Annotations{Name: snapshot.RecordName},
			Payload: &anypb.Any{Value: record},
		})
}

// addWriter adds a service without replicas that has a volume.
func (s *swarm) addWriter(name string, labels map[string]string) {
	container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: name}}}
	s.create(&swarmv1.Service{Id: name, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name, Labels: labels},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
	}})
	record := &localvolume.Record{Name: name, State: localvolume.GivenUp} // so that there is no advice about a standby
	if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return records.Put(tx, record) }); err != nil {
		s.t.Fatal(err)
	}
}

// addTest adds the test of a snapshot, with a service whose data is gone.
func (s *swarm) addTest(test snapshot.Test) {
	name := test.Name + "_db"
	s.addWriter(name, map[string]string{swarmv1.LabelStack: test.Name, skeplabel.Snapshot: "false"})
	s.write(func(tx *store.Tx) error {
		r := &localvolume.Record{Name: name, Owner: name, Stack: test.Name}
		r.Place(localvolume.Node{ID: "gone", Hostname: "gone"}, true)
		return errors.Join(records.Put(tx, r), records.PutJSON(tx, snapshot.TestKind, test.Name, test))
	})
}

func TestStuckRemedy_neverRestoresProductionForATest(t *testing.T) {
	h := &localvolume.Handover{Kind: localvolume.RestoreMove, Stacks: []string{"skep-test-0a1b2c"}, Command: skeplabel.HeldByRestore + "1"}
	if remedy := records.StuckRemedy(h); strings.Contains(remedy, "snapshot restore") {
		t.Errorf("got %q", remedy)
	}
}

func TestExamine_checksSnapshots(t *testing.T) {
	// A bubble begins at midnight, three hours before the schedule.
	saved := func(change func(*swarm, *snapshot.Record), wait time.Duration) func(*swarm) {
		return func(s *swarm) {
			good := snapshot.Status{Time: time.Now()}
			r := snapshot.Record{Stacks: statuses{"a": good, "b": good}, Swarm: good, Upkeep: good}
			for stack := range r.Stacks {
				s.addWriter(stack+"_db", map[string]string{swarmv1.LabelStack: stack})
			}
			if change != nil {
				change(s, &r)
			}
			s.lastBackup = time.Time{}
			s.setUpSnapshots(r)
			time.Sleep(wait)
		}
	}
	runScenarios(t, []scenario{
		{name: "saved", cause: saved(nil, 5*time.Hour)},
		{name: "late", cause: saved(nil, 7*time.Hour), faults: []string{"snapshot: late for stack a, stack b and the swarm's state"}},
		{name: "new stack", cause: saved(func(_ *swarm, r *snapshot.Record) { delete(r.Stacks, "b") }, 0),
			notes: []string{"snapshot: no snapshot of stack b yet"}},
		{name: "separate failures", cause: saved(func(_ *swarm, r *snapshot.Record) {
			r.Stacks["b"] = snapshot.Status{Error: "n4 is down"}
			r.Upkeep.Error = "locked."
		}, 0), faults: []string{"snapshot: stack b has failed: n4 is down", "snapshot: checked: locked"}},
		{name: "no repository", cause: saved(func(_ *swarm, r *snapshot.Record) {
			r.Stacks = statuses{"a": {Error: "timeout 1"}, "b": {Error: "timeout 2"}}
			r.Swarm.Error = "timeout 3"
		}, 0), faults: []string{"snapshot: stack a, stack b and the swarm's state: timeout 3"}},
		{name: "no restic", cause: saved(func(s *swarm, _ *snapshot.Record) {
			s.n(2).lacksRestic = true
			s.n(5).lacksRestic = true
		}, 0),
			faults: []string{"snapshot n2: restic is missing on n2."}},
		{name: "outside of stacks", cause: saved(func(s *swarm, _ *snapshot.Record) {
			s.addWriter("db", nil)
			s.addWriter("cache", map[string]string{skeplabel.Snapshot: "false"})
		}, 0), faults: []string{"snapshot: the data of service db: only stacks are saved"}},
		{name: "gap", cause: saved(func(_ *swarm, r *snapshot.Record) {
			r.Stacks["b"] = snapshot.Status{Time: time.Now(), Gaps: []snapshot.Gap{{Name: "/srv/db", Reason: "each node has its own"}}}
		}, 0), faults: []string{"snapshot: stack b lacks /srv/db: each node has its own"}},
		{name: "damage", cause: saved(func(_ *swarm, r *snapshot.Record) {
			r.Reading.Damage = "bad pack"
			r.Upkeep.Error = "bad pack"
		}, 0), faults: []string{"snapshot: is damaged: bad pack"}},
		{name: "damage after a good sample", cause: saved(func(_ *swarm, r *snapshot.Record) { r.Reading.Damage = "bad pack" }, 0),
			faults: []string{"snapshot: is damaged: bad pack"}},
		{name: "failed test", cause: saved(func(_ *swarm, r *snapshot.Record) {
			r.Tests = statuses{"a": {Time: time.Now(), Tried: time.Now()}, "b": {Tried: time.Now(), Error: "db fails"}}
		}, 0), faults: []string{"snapshot: stack b has failed its test: db fails"}},
		{name: "test in progress", cause: saved(func(s *swarm, _ *snapshot.Record) {
			s.addTest(snapshot.Test{Name: "skep-test-0a1b2c", Alive: time.Now()})
		}, time.Hour)},
		{name: "test cannot be removed", cause: saved(func(s *swarm, _ *snapshot.Record) {
			s.addTest(snapshot.Test{Name: "skep-test-0a1b2c", Alive: time.Now(), Error: "node n4: it is down"})
		}, time.Hour), faults: []string{"snapshot: cannot be removed: node n4: it is down"}},
		{name: "not set up", cause: func(s *swarm) {
			s.n(2).lacksRestic = true
			s.addWriter("a_db", map[string]string{swarmv1.LabelStack: "a"})
		}, notes: []string{"snapshot: the data of stack a."}},
	})
}

// setUpAgain replaces the record of the snapshots. Without a record, it turns snapshots off.
func setUpAgain(r *snapshot.Record) func(*swarm) {
	return func(s *swarm) {
		s.write(func(tx *store.Tx) error {
			if r == nil {
				return tx.Delete(tx.Secrets.Get("settings"))
			}
			record := store.Copy(tx.Resources.Get("record"))
			value, _ := json.Marshal(r)
			record.Payload = &anypb.Any{Value: value}
			return tx.Update(record)
		})
	}
}

// recordWith returns a record in which all has just succeeded, except for a change.
func recordWith(change func(*snapshot.Record)) *snapshot.Record {
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // of each bubble
	good := snapshot.Status{Time: start, Tried: start}
	r := &snapshot.Record{Stacks: statuses{"a": good}, Swarm: good, Upkeep: good}
	change(r)
	return r
}

func withRecord(r *snapshot.Record) func(*swarm) {
	return func(s *swarm) {
		s.addWriter("a_db", map[string]string{swarmv1.LabelStack: "a"})
		s.setUpSnapshots(*r)
	}
}

func TestCoverage_ofAFailedSnapshot(t *testing.T) {
	fail := func(r *snapshot.Record) { r.Stacks["a"] = snapshot.Status{Error: "n4 is down"} }
	runSequels(t, finding.Snapshot, withRecord(recordWith(fail)),
		sequel{"saved", setUpAgain(recordWith(func(*snapshot.Record) {})), finding.Well},
		sequel{"saved with a gap", setUpAgain(recordWith(func(r *snapshot.Record) {
			r.Stacks["a"] = snapshot.Status{Time: r.Swarm.Time, Gaps: []snapshot.Gap{{Name: "/srv/db"}}}
		})), finding.Unproven},
		sequel{"all fail", setUpAgain(recordWith(func(r *snapshot.Record) {
			fail(r)
			r.Swarm.Error = "timeout"
		})), finding.Unproven},
		sequel{"not yet in another repository", setUpAgain(&snapshot.Record{}), finding.Unproven},
		sequel{"turned off", setUpAgain(nil), finding.Removed},
	)
}

func TestCoverage_ofADamagedRepository(t *testing.T) {
	runSequels(t, finding.Snapshot, withRecord(recordWith(func(r *snapshot.Record) { r.Reading.Damage = "bad pack" })),
		sequel{"read without an error", setUpAgain(recordWith(func(*snapshot.Record) {})), finding.Well},
		sequel{"another repository", setUpAgain(&snapshot.Record{}), finding.Removed},
		sequel{"turned off", setUpAgain(nil), finding.Removed},
	)
}

func TestExamine_repeatsOnlyARestoreThatAsksFirst(t *testing.T) {
	for arguments, shown := range map[string]string{
		"0123abcd 4567abcd --node n2": "0123abcd 4567abcd --node n2", "0123abcd; date": "ID", "--all -y": "ID",
	} {
		inSwarm(t, 1, 1, func(s *swarm) {
			labels := map[string]string{swarmv1.LabelStack: "a", skeplabel.HeldLabel: skeplabel.HeldByRestore + arguments}
			s.addWriter("a_db", labels)
			s.addWriter("a_web", labels)
			r := s.examine()
			want(t, "notes", r.Notes, "snapshot: No snapshot")
			if len(r.Findings) != 1 || !strings.Contains(r.Findings[0].Remedy, "skep snapshot restore "+shown+" again") {
				t.Errorf("%s: got %+v", arguments, r.Findings)
			}
		})
	}
}

func TestExamine_expectsLaterSnapshotsThanARestoredSwarmKnows(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		withShop(0, "id9")(s)
		s.setUpSnapshots(snapshot.Record{Stacks: statuses{"shop": {Time: time.Now(), Volumes: []string{"v0"}}}})
		restored := new(*records.Get(s.store.View(), "v0"))
		restored.MarkRestored(time.Now())
		s.transact(func(tx *store.Tx) error { return records.Put(tx, restored) })
		if remedy := s.examine().Findings[0].Remedy; !strings.Contains(remedy, "00:00 UTC or a later one, and lose later writes") {
			t.Errorf("got %s", remedy)
		}
	})
}

func TestExamine_offersTheSnapshotOfLostData(t *testing.T) {
	for _, c := range []struct {
		stack   string
		volumes []string
		way     string
	}{
		{"shop", []string{"v0", "v1"}, "snapshot of 2000-01-01 00:00 UTC, and lose later writes: skep snapshot restore shop;"},
		{"shop", []string{"v0"}, "UTC (which lacks v1), and lose later writes: skep snapshot restore shop;"},
		{"shop", []string{"healthy"}, ""},
		{"other", []string{"v0", "v1"}, ""},
	} {
		inSwarm(t, 5, 3, func(s *swarm) {
			withShop(0, "id9", "id9")(s)
			s.setUpSnapshots(snapshot.Record{Stacks: statuses{c.stack: {Time: time.Now(), Volumes: c.volumes}}})
			r := s.examine()
			remedy := r.Findings[0].Remedy
			if !strings.Contains(remedy, c.way) || strings.Contains(remedy, "snapshot restore") != (c.way != "") {
				t.Errorf("with %v in a snapshot of %s: got %s", c.volumes, c.stack, remedy)
			}
			if r.Snapshots[c.stack].Time.IsZero() != (c.stack == "other") {
				t.Errorf("with a snapshot of %s: got %+v", c.stack, r.Snapshots)
			}
		})
	}
}
