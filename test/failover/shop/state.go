package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

const (
	pollInterval = 500 * time.Millisecond
	waitLimit    = 4 * time.Minute
)

// State has the roles of the three nodes, and the time of the last finished copy.
type State struct {
	Home, Standby, Third *labswarm.Node
	Leader               *labswarm.Node
	Copied               time.Time
	// Outage is what the managers expect of the loss of Home.
	Outage time.Duration
}

// AwaitReady waits until the stack would fail over to a copy from after some time.
func (s *Shop) AwaitReady(ctx context.Context, after time.Time) (state State, err error) {
	err = scenario.Poll(ctx, pollInterval, waitLimit+s.interval, func(context.Context) (err error) {
		if state, err = s.State(); err == nil && !state.Copied.After(after) {
			return fmt.Errorf("the last copy is from %s", state.Copied)
		}
		return err
	})
	return state, err
}

// State returns an error unless all nodes are up, and both volumes would fail over together.
func (s *Shop) State() (State, error) {
	leader, err := s.leader()
	if err != nil {
		return State{}, err
	}
	var volumes []volumestatus.Volume
	if err := labtest.Get(leader.API.DaemonHost(), volumestatus.Path+"?size=false", &volumes); err != nil {
		return State{}, err
	}
	i := slices.IndexFunc(volumes, isProtected)
	if i < 0 {
		text, _ := json.Marshal(volumes) // they have just been decoded
		return State{}, fmt.Errorf("the stack would not fail over: %s", text)
	}
	v := volumes[i]
	state := State{Leader: leader, Home: s.node(v.Current.Node.Hostname), Standby: s.node(v.Standby.Node.Hostname), Copied: v.Standby.Time}
	state.Outage = v.Forecast.Without(v.Current.Node.ID).Outage
	for _, n := range s.Nodes {
		if n != state.Home && n != state.Standby {
			state.Third = n
		}
	}
	return state, nil
}

func isProtected(v volumestatus.Volume) bool {
	if v.Current == nil || v.Move != nil || !v.Standby.HasCopy() {
		return false
	}
	return v.Standby.FailsOver && !v.Standby.Stale && len(v.Standby.Volumes) == 2
}

// leader returns an error unless all nodes are up.
func (s *Shop) leader() (leader *labswarm.Node, err error) {
	var nodes []swarm.Node
	if err := labtest.Get(s.Manager().DaemonHost(), "/nodes", &nodes); err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if n.Status.State != swarm.NodeStateReady || n.ManagerStatus == nil || n.ManagerStatus.Reachability != swarm.ReachabilityReachable {
			return nil, fmt.Errorf("%s is not ready and reachable", n.Description.Hostname)
		}
		if n.ManagerStatus.Leader {
			leader = s.node(n.Description.Hostname)
		}
	}
	if leader == nil {
		return nil, errors.New("there is no leader")
	}
	return leader, nil
}

func (s *Shop) node(name string) *labswarm.Node {
	return s.Nodes[slices.IndexFunc(s.Nodes, func(n *labswarm.Node) bool { return n.Name == name })]
}
