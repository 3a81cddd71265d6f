package doctor_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// joinEngine adds a plain engine that joins a second after the other nodes.
func (s *swarm) joinEngine(name string, state swarmv1.NodeStatus_State, labels map[string]string) {
	time.Sleep(time.Second)
	s.create(&swarmv1.Node{
		Id: "id-" + name, Status: &swarmv1.NodeStatus{State: state},
		Spec: &swarmv1.NodeSpec{Annotations: &swarmv1.Annotations{Labels: labels}},
		Description: &swarmv1.NodeDescription{Hostname: name, Engine: &swarmv1.EngineDescription{
			Plugins: []*swarmv1.PluginDescription{{Type: "Volume", Name: "local"}},
		}},
	})
}

func TestExamine_namesAnEngineThatHasJoinedByItself(t *testing.T) {
	joins := func(state swarmv1.NodeStatus_State, labels map[string]string) func(*swarm) {
		return func(s *swarm) { s.joinEngine("e1", state, labels) }
	}
	const ready = swarmv1.NodeStatus_READY
	unchecked := []string{"engine e1: was not examined"}
	runScenarios(t, []scenario{
		{name: "by mistake", cause: joins(ready, nil), faults: []string{"engine e1: as a plain Docker Engine"}},
		{name: "on purpose", cause: joins(ready, map[string]string{skeplabel.PlainEngine: "true"}),
			unchecked: unchecked},
		{name: "with its address", cause: joins(ready, map[string]string{skeplabel.Engine: "tcp://e1:2376"}),
			unchecked: unchecked},
		{name: "and has left", cause: joins(swarmv1.NodeStatus_DOWN, nil),
			faults: []string{"engine e1: until it is removed", "node e1: is down"}},
	})
}

func TestPlainEngines_areLimitedAndKnownOnlyToManagers(t *testing.T) {
	inSwarm(t, 2, 1, func(s *swarm) {
		for _, name := range "abcdefghijkl" {
			s.joinEngine(string(name), swarmv1.NodeStatus_READY, nil)
		}
		all := s.n(1).PlainEngines()
		if len(all) != 10 || !strings.HasSuffix(all[9].Cause, "So have 2 more nodes.") {
			t.Fatalf("got %+v", all)
		}
		commands := []string{finding.RejoinCommands, "docker node rm id-a.", "skep.plain-engine=true id-a."}
		for _, command := range commands {
			if !strings.Contains(all[0].Remedy, command) {
				t.Errorf("the remedy lacks %q: %s", command, all[0].Remedy)
			}
		}
		want(t, "a worker's findings", s.n(2).PlainEngines())
	})
}

// wantPlainEngineFinding checks that the first manager has one finding, and that it has all the parts.
func (s *swarm) wantPlainEngineFinding(parts ...string) {
	s.t.Helper()
	all := s.n(1).PlainEngines()
	if len(all) != 1 {
		s.t.Fatalf("got %+v, want one finding", all)
	}
	for _, part := range parts {
		if text := all[0].Cause + " " + all[0].Remedy; !strings.Contains(text, part) {
			s.t.Errorf("the finding lacks %q: %s", part, text)
		}
	}
}

func TestPlainEngines_nameAnEngineThatWasRefusedAsAManager(t *testing.T) {
	for _, state := range []swarmv1.NodeStatus_State{swarmv1.NodeStatus_READY, swarmv1.NodeStatus_DOWN} {
		inSwarm(t, 2, 1, func(s *swarm) {
			s.joinEngine("e1", state, nil)
			n := store.Copy(s.store.View().Nodes.Get("id-e1"))
			n.Spec = &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_MANAGER}
			if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return tx.Update(n) }); err != nil {
				s.t.Fatal(err)
			}
			s.wantPlainEngineFinding("was refused", "skep socket on", "docker node rm id-e1.")
		})
	}
}

func TestPlainEngines_nameTheNetworksThatNoNodeCanJoin(t *testing.T) {
	overlay := func(name, requested, carrier string) *swarmv1.Network {
		driver := func(carrier string) *swarmv1.Driver {
			return &swarmv1.Driver{Name: "overlay", Options: map[string]string{extension.OptionCarrier: carrier}}
		}
		return &swarmv1.Network{Id: "id-" + name, DriverState: driver(carrier), Spec: &swarmv1.NetworkSpec{
			Annotations: &swarmv1.Annotations{Name: name}, DriverConfig: driver(requested),
		}}
	}
	inSwarm(t, 2, 1, func(s *swarm) {
		s.create(overlay("fine", "", extension.CarrierSkep))
		s.create(overlay("meant", extension.CarrierEngines, extension.CarrierEngines))
		want(t, "the findings without such a network", s.n(1).PlainEngines())

		s.create(overlay("shop", "", extension.CarrierEngines))
		s.wantPlainEngineFinding("Network shop ", "docker network rm shop")

		s.joinEngine("e1", swarmv1.NodeStatus_DOWN, map[string]string{skeplabel.PlainEngine: "true"})
		want(t, "the findings with an engine that may come back", s.n(1).PlainEngines())
	})
}

// warningCounter is the output of a logger.
type warningCounter struct{ atomic.Int32 }

func (c *warningCounter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), finding.RejoinCommands) {
		c.Add(1)
	}
	return len(line), nil
}

func TestRun_logsOnceThatTheEngineHasJoinedASwarm(t *testing.T) {
	outside := doctor.EngineStatus{Version: "29.0"}
	foreign := doctor.EngineStatus{Version: "29.0", InSwarm: true, Managers: []string{"other"}}
	same := doctor.EngineStatus{Version: "29.0", InSwarm: true, Managers: []string{"id1"}}
	for _, tc := range []struct {
		name    string
		state   node.State
		answers []doctor.EngineStatus
		want    int32
	}{
		{"never", node.Inactive, []doctor.EngineStatus{outside, outside}, 0},
		{"beside an idle skep", node.Inactive, []doctor.EngineStatus{outside, foreign, foreign}, 1},
		{"before skep started, and then restarts", node.Inactive, []doctor.EngineStatus{foreign, {}, foreign}, 1},
		{"twice", node.Inactive, []doctor.EngineStatus{foreign, outside, foreign}, 2},
		{"beside a node", node.Active, []doctor.EngineStatus{outside, same, same}, 1},
		{"before a takeover", node.Active, []doctor.EngineStatus{same, same}, 0},
	} {
		inSwarm(t, 2, 1, func(s *swarm) {
			var warnings warningCounter
			m := s.n(2)
			m.state, m.logger = tc.state, slog.New(slog.NewTextHandler(&warnings, nil))
			m.start()
			for _, answer := range tc.answers {
				m.engine = answer
				ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Second) // one round
				m.Run(ctx)
				cancel()
			}
			if got := warnings.Load(); got != tc.want {
				t.Errorf("%s: %d warnings, want %d", tc.name, got, tc.want)
			}
		})
	}
}

func TestRun_logsAJoinOfTheEngineInItsFirstSeconds(t *testing.T) {
	inSwarm(t, 2, 1, func(s *swarm) {
		var warnings warningCounter
		m, joined := s.n(2), time.Now().Add(2*time.Second)
		isOff := func(context.Context) bool { return time.Now().Before(joined) }
		examine := func(ctx context.Context) doctor.EngineStatus {
			if isOff(ctx) {
				t.Error("the engine was examined although a ping was enough")
			}
			return doctor.EngineStatus{Version: "29.0", InSwarm: true, Managers: []string{"id1"}}
		}
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		logger := slog.New(slog.NewTextHandler(&warnings, nil))
		doctor.New(doctor.Config{
			Node: m, Tunnels: m, Dial: s.dialManager, Engine: examine, SwarmModeIsOff: isOff, Logger: logger,
		}).Run(ctx)
		if got := warnings.Load(); got != 1 {
			t.Errorf("%d warnings, want 1", got)
		}
	})
}
