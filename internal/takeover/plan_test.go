package takeover

import (
	"fmt"
	"math/rand/v2"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/longtest"
)

// simulation is a swarm that does what steps ask for, some time later.
type simulation struct {
	t     *testing.T
	dice  *rand.Rand
	open  bool
	nodes []api.Node
	later []func() // changes that the swarm will make, in any order
	log   []string
}

const machines = 3

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{t: t, dice: rand.New(rand.NewPCG(seed, 0))}
	for i := range machines {
		s.nodes = append(s.nodes, api.Node{
			ID: engineID(i), Status: api.NodeStatus{Addr: hostID(i)}, Spec: api.NodeSpec{Role: api.NodeRoleManager},
			ManagerStatus: &api.ManagerStatus{Reachability: api.ReachabilityReachable, Addr: hostID(i) + ":2377", Leader: i == 0},
		})
	}
	return s
}

func engineID(i int) string { return fmt.Sprint("engine", i) }
func skepID(i int) string   { return fmt.Sprint("skep", i) }
func hostID(i int) string   { return fmt.Sprint("10.0.0.", i+1) }

func (s *simulation) node(id string) *api.Node {
	return (&swarm{nodes: s.nodes}).node(id)
}

// view returns what machine i sees.
func (s *simulation) view(i int) *swarm {
	v := &swarm{open: s.open}
	if s.node(skepID(i)) != nil {
		v.skep = skepID(i)
	}
	for _, n := range s.nodes {
		if n.ManagerStatus != nil {
			n.ManagerStatus = new(*n.ManagerStatus)
		}
		n.Spec.Labels = map[string]string{swarmv1.LabelTakeover: mark(&n)}
		v.nodes = append(v.nodes, n)
	}
	return v
}

// do performs a step of machine i.
func (s *simulation) do(i int, next step) {
	s.log = append(s.log, fmt.Sprintf("machine %d: %s", i, (&Takeover{}).describe(next)))
	switch next.action {
	case open, closed:
		s.open = next.action == open
	case join:
		s.nodes = append(s.nodes, api.Node{
			ID: skepID(i), Status: api.NodeStatus{Addr: hostID(i)}, Spec: api.NodeSpec{Role: api.NodeRoleManager},
			Description:   api.NodeDescription{Engine: api.EngineDescription{Plugins: []api.PluginDescription{{Type: "Engine API"}}}},
			ManagerStatus: &api.ManagerStatus{Reachability: api.ReachabilityReachable, Addr: hostID(i) + ":2378"},
		})
	case promote, demote:
		s.changeRole(next)
	case setMark:
		s.node(next.node.ID).Spec.Labels = map[string]string{swarmv1.LabelTakeover: next.value}
	case listen:
		s.node(skepID(i)).ManagerStatus.Addr = hostID(i) + ":" + next.value
	case leave:
		for j := range s.nodes {
			if s.nodes[j].ID == skepID(i) {
				s.nodes = append(s.nodes[:j:j], s.nodes[j+1:]...)
				break
			}
		}
	}
	s.check()
}

func (s *simulation) changeRole(next step) {
	id, n := next.node.ID, s.node(next.node.ID)
	if n.Spec.Role == api.NodeRoleWorker != (next.action == promote) {
		return // another machine was faster: the API refuses the old version
	}
	if next.action == promote {
		n.Spec.Role = api.NodeRoleManager
		s.later = append(s.later, func() {
			s.node(id).ManagerStatus = &api.ManagerStatus{Reachability: api.ReachabilityReachable, Addr: s.node(id).Status.Addr + ":2377"}
		})
		return
	}
	if isLeader(n) && len((&swarm{nodes: s.nodes}).managers(isSkep(n))) > 1 {
		s.t.Errorf("the leader %s is demoted before others of its kind", id)
	}
	n.Spec.Role, n.Spec.Labels = api.NodeRoleWorker, map[string]string{swarmv1.LabelTakeover: next.value}
	s.later = append(s.later, func() {
		led := isLeader(s.node(id))
		s.node(id).ManagerStatus = nil
		for j := range s.nodes {
			if led && isManager(&s.nodes[j]) {
				s.nodes[j].ManagerStatus.Leader = true
				break
			}
		}
	})
}

// check checks what must hold at any time.
func (s *simulation) check() {
	s.t.Helper()
	ports, kinds, all := map[string]string{}, map[bool]bool{}, 0
	for i := range s.nodes {
		n := &s.nodes[i]
		if !isManager(n) {
			continue
		}
		all++
		kinds[isSkep(n)] = true
		if other := ports[n.ManagerStatus.Addr]; other != "" {
			s.t.Errorf("%s and %s have the same port", other, n.ID)
		}
		ports[n.ManagerStatus.Addr] = n.ID
	}
	if all < machines {
		s.t.Errorf("only %d managers are left", all)
	}
	if len(kinds) > 1 && !s.open {
		s.t.Error("managers of both kinds, but no open takeover")
	}
}

// run lets all machines do their steps, in random order, until all are done.
func (s *simulation) run(next func(*swarm, Options) step) {
	o := Options{Port: "2377", OtherPort: "2378"}
	finished := map[int]bool{}
	for range 10_000 {
		if len(s.later) > 0 && s.dice.IntN(3) == 0 {
			first := s.later[0]
			s.later = s.later[1:]
			first()
			s.check()
		}
		i := s.dice.IntN(machines)
		switch st := next(s.view(i), o); st.action {
		case done:
			finished[i] = true
		case wait:
		default:
			clear(finished)
			s.do(i, st)
		}
		if len(finished) == machines && len(s.later) == 0 {
			return
		}
	}
	s.t.Errorf("the takeover does not end: %+v", next(s.view(0), o))
}

func TestTakeover_thereAndBack(t *testing.T) {
	for seed := range longtest.Seeds(t, 50, 10_000) {
		s := newSimulation(t, seed)
		for range 2 {
			s.run(forth)
			v := s.view(0)
			if len(v.managers(true)) != machines || len(v.managers(false)) != 0 || s.open {
				t.Errorf("after the takeover, the managers are %s", names(v.filter(isManager)))
			}
			for _, n := range v.managers(true) {
				if portOf(n) != "2377" || mark(n) != "" {
					t.Errorf("manager %s has port %s and mark %q", n.ID, portOf(n), mark(n))
				}
			}
			s.run(back)
			if v := s.view(0); len(v.managers(false)) != machines || len(v.nodes) != machines || s.open {
				t.Errorf("after the way back, the nodes are %s", names(v.filter(func(*api.Node) bool { return true })))
			}
		}
		if t.Failed() {
			for _, line := range s.log {
				t.Log(line)
			}
			t.Fatalf("seed %d", seed)
		}
	}
}
