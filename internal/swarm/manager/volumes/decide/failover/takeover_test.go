package failover_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/failover"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func node(name string) localvolume.Node { return localvolume.Node{ID: name, Hostname: name} }

// protected returns three nodes, and the volume data on n1 with a held lease. Its standby on n2 has an interval of a second,
// and has just had a round, unless change says otherwise.
func protected(t *testing.T, change func(*localvolume.Standby), others ...*localvolume.Standby) *store.View {
	t.Helper()
	state := storetest.New(t)
	update := func(write func(*store.Tx) error) {
		t.Helper()
		if err := state.Update(t.Context(), write); err != nil {
			t.Fatal(err)
		}
	}
	can := extension.Capabilities{Skep: true, EngineAPI: "full", MovesVolumes: true, Networks: true}
	for _, name := range []string{"n1", "n2", "n3"} {
		update(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{
				Id: name, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
				Description: &swarmv1.NodeDescription{Hostname: name, Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()}},
			})
		})
	}
	container := &swarmv1.ContainerSpec{Image: "db", Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data"}}}
	labels := map[string]string{skeplabel.Standby: "1s", skeplabel.Failover: skeplabel.FailoverAuto}
	service := &swarmv1.Service{Id: "db", Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "db", Labels: labels},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
	}}
	record := &localvolume.Record{Name: "data", State: localvolume.Placed, Node: node("n1"), Created: true, Token: "t", Owner: "db"}
	lease := &localvolume.Lease{ID: "l", Home: node("n1"), Standby: "s", Witness: node("n2"), Volumes: []string{"data"}, State: localvolume.Held}
	update(func(tx *store.Tx) error {
		return errors.Join(tx.Create(service), records.Put(tx, record), records.PutJSON(tx, localvolume.LeaseKind, lease.ID, lease))
	})
	standby := &localvolume.Standby{
		ID: "s", Node: node("n2"), Tokens: map[string]string{"data": "t"}, Time: now, Interval: time.Second,
		Images: datagroup.Protections(state.View())[0].Images(),
	}
	change(standby)
	for _, s := range append(others, standby) {
		update(func(tx *store.Tx) error { return records.PutStandby(tx, s) })
	}
	return state.View()
}

func seconds(all ...time.Duration) []time.Duration {
	for i := range all {
		all[i] *= time.Second
	}
	return all
}

func TestCheckTakeovers_measuresTheLoss(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*localvolume.Standby)
		want   time.Duration
	}{
		"the usual age":  {func(s *localvolume.Standby) { s.Ages = seconds(14, 16, 15, 9, 20) }, 15 * time.Second},
		"one slow round": {func(s *localvolume.Standby) { s.Ages = seconds(1, 1, 1, 50, 51) }, time.Second},
		"no ages yet":    {func(s *localvolume.Standby) { s.LastRound.Took = 20 * time.Second }, 21 * time.Second},
		"a higher present age": {func(s *localvolume.Standby) {
			s.Ages = seconds(1, 1, 1)
			s.Time = now.Add(-40 * time.Second)
		}, 40 * time.Second},
		"unchanged data": {func(s *localvolume.Standby) {
			s.Ages = seconds(3, 3, 3)
			s.Time = now.Add(-time.Hour)
			s.IsUnchanged = true
		}, 3 * time.Second},
		"the ages of another interval": {func(s *localvolume.Standby) {
			s.Ages = seconds(30, 30, 30)
			s.Interval = 30 * time.Second
		}, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			got := failover.CheckTakeovers(protected(t, test.change), now).Of("data")
			if got.Obstacle != nil || got.UsualLoss != test.want {
				t.Errorf("the loss is %s, want %s; the obstacle is %+v", got.UsualLoss, test.want, got.Obstacle)
			}
		})
	}
}

func TestCheckTakeovers_callsOnlyAProtectionPendingThatHasNeverExisted(t *testing.T) {
	old := now.Add(-2 * time.Minute)
	for name, test := range map[string]struct {
		change func(*localvolume.Standby)
		// fault is a part of the reason, or empty for a pending obstacle.
		fault string
	}{
		"a first copy":            {change: func(s *localvolume.Standby) { s.Time = time.Time{} }},
		"a first copy that fails": {func(s *localvolume.Standby) { *s = withoutCopy(s, "n2", "no data has moved") }, "no data has moved"},
		"the round after a long first copy": {change: func(s *localvolume.Standby) {
			s.Time = old
			s.IsFirst = true
			s.LastRound.Took = 100 * time.Second
		}},
		"a long round after a short first copy": {func(s *localvolume.Standby) {
			s.Time = old
			s.IsFirst = true
			s.LastRound.Took = time.Second
		}, "takes too long"},
		"a long round after a restore": {change: func(s *localvolume.Standby) {
			s.Time = old
			s.Replaced = now
		}},
		"a slow round":             {func(s *localvolume.Standby) { s.Time = old }, "takes too long"},
		"a lag over the limit":     {func(s *localvolume.Standby) { s.Lag = 70 * time.Second }, "takes too long"},
		"a node that cannot write": {func(s *localvolume.Standby) { s.ProbeError = "the write hangs" }, "the write hangs"},
	} {
		t.Run(name, func(t *testing.T) {
			got := failover.CheckTakeovers(protected(t, test.change), now).Of("data").Obstacle
			if got == nil || got.IsPending != (test.fault == "") || !strings.Contains(got.Reason, test.fault) {
				t.Errorf("the obstacle is %+v", got)
			}
		})
	}
}

// withoutCopy returns a standby for the data of s that has had no complete round.
func withoutCopy(s *localvolume.Standby, nodeName, failure string) localvolume.Standby {
	return localvolume.Standby{ID: "on " + nodeName, Node: node(nodeName), Tokens: s.Tokens, Created: now, Error: failure}
}

func TestCheckTakeovers_judgesTheOldStandbyWhileANewOneIsMade(t *testing.T) {
	next := withoutCopy(&localvolume.Standby{Tokens: map[string]string{"data": "t"}}, "n3", "")
	good := protected(t, func(*localvolume.Standby) {}, &next)
	if got := failover.CheckTakeovers(good, now).Of("data").Obstacle; got != nil {
		t.Errorf("beside a good standby, the obstacle is %+v", got)
	}
	bad := protected(t, func(s *localvolume.Standby) {
		s.ProbeError = "the write hangs"
		s.Unfit = now
	}, &next)
	if got := failover.CheckTakeovers(bad, now).Of("data").Obstacle; got == nil || got.IsPending {
		t.Errorf("beside a bad standby, the obstacle is %+v", got)
	}
}

func TestCheckAutomatic_refusesAStandbyWhoseNodeCannotWrite(t *testing.T) {
	v := protected(t, func(s *localvolume.Standby) { s.ProbeError = "the write hangs" })
	if _, err := failover.CheckAutomatic(v, records.LeaseOf(v, "data")); err == nil {
		t.Error("the standby would be installed")
	}
}
