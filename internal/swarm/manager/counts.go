package manager

import (
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// Counts is the number of objects of each kind in the swarm.
type Counts struct {
	Nodes, Tasks                         map[string]int // by state, including those with no object
	Services, Networks, Secrets, Configs int
	EachService                          []ServiceCounts
	EachNode                             []NodeState
	Managers                             ManagerCounts
	Volumes                              VolumeCounts
	// Starts has the times from the creation of tasks until they ran, since this manager was
	// started.
	Starts Durations
	// Forecasts says what would become of each stack without each machine.
	Forecasts []*forecast.Stack
}

// NodeState is the state of a node, with the values of Docker's API.
type NodeState struct {
	ID, Hostname string
	State        string // "ready", "down", "disconnected" or "unknown"
	Availability string // "active", "pause" or "drain"
	DiskFull     bool   // the node reports that its engine's disk is nearly full
}

// ManagerCounts is the number of managers.
type ManagerCounts struct{ Reachable, Unreachable int }

// Spare returns how many more managers can fail until the swarm has no leader.
func (m ManagerCounts) Spare() int { return m.Reachable - ((m.Reachable+m.Unreachable)/2 + 1) }

// Durations is a histogram.
type Durations struct {
	Count   uint64
	Seconds float64
	Within  map[float64]uint64 // number of durations up to each bound, in seconds
}

// Counts returns nil unless this manager leads, so that metrics count each object once.
func (m *Manager) Counts() *Counts {
	members := m.Members()
	if !members[m.cfg.Identity.Subject().NodeID].GetLeader() {
		return nil
	}
	view := m.store.View()
	c := count(view, time.Now())
	c.Volumes = countVolumes(view, m.cfg.Volumes)
	c.Forecasts = m.previews().Forecast(view, time.Now())
	c.Managers = countManagers(members)
	c.Starts = m.starts.durations()
	return c
}

func countManagers(members map[string]*swarmv1.ManagerStatus) (c ManagerCounts) {
	for _, m := range members {
		if m.GetReachability() == swarmv1.RaftMemberStatus_REACHABLE {
			c.Reachable++
		} else {
			c.Unreachable++
		}
	}
	return c
}

func count(v *store.View, now time.Time) *Counts {
	c := &Counts{
		Nodes: zeroCounts(swarmv1.NodeStatus_State_name), Tasks: zeroCounts(swarmv1.TaskState_name),
		Services: v.Services.Len(), Networks: v.Networks.Len(), Configs: v.Configs.Len(),
	}
	for s := range v.Secrets.Unordered() {
		if !resource.IsPrivate(s.GetSpec()) {
			c.Secrets++
		}
	}
	down := map[string]bool{}
	for n := range v.Nodes.All() {
		state := NodeState{
			ID: n.GetId(), Hostname: n.GetDescription().GetHostname(),
			State: stateName(n.GetStatus().GetState()), Availability: stateName(n.GetSpec().GetAvailability()),
			DiskFull: extension.DiskOf(n.GetDescription()) != extension.DiskOK,
		}
		c.Nodes[state.State]++
		c.EachNode = append(c.EachNode, state)
		if n.GetStatus().GetState() == swarmv1.NodeStatus_DOWN {
			down[n.GetId()] = true
		}
	}
	c.EachService = countServices(v, down, now)
	byState := map[swarmv1.TaskState]int{} // avoids a conversion of each task's state: there may be a hundred thousand
	for t := range v.Tasks.Unordered() {
		byState[t.GetStatus().GetState()]++
	}
	for state, n := range byState {
		c.Tasks[stateName(state)] += n
	}
	return c
}

// CountServices returns the state of each service.
func CountServices(v *store.View, now time.Time) []ServiceCounts { return count(v, now).EachService }

func zeroCounts(states map[int32]string) map[string]int {
	counts := make(map[string]int, len(states))
	for _, name := range states {
		counts[strings.ToLower(name)] = 0
	}
	return counts
}

func stateName(state interface{ String() string }) string { return strings.ToLower(state.String()) }

// bounds are the histogram's bounds in seconds.
var bounds = [...]float64{0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300}

// startTimes is a histogram of the times that tasks took to start.
type startTimes struct {
	mu      sync.Mutex // guards the fields below
	count   uint64
	seconds float64
	within  [len(bounds)]uint64
}

func (s *startTimes) add(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count++
	s.seconds += took.Seconds()
	for i, bound := range bounds {
		if took.Seconds() <= bound {
			s.within[i]++
		}
	}
}

func (s *startTimes) durations() Durations {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := Durations{Count: s.count, Seconds: s.seconds, Within: make(map[float64]uint64, len(bounds))}
	for i, bound := range bounds {
		d.Within[bound] = s.within[i]
	}
	return d
}
