package takeover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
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
		n.Spec.Labels = map[string]string{skeplabel.Takeover: mark(&n)}
		v.nodes = append(v.nodes, n)
	}
	return v
}

// simulatedMachine is the changer of one machine.
type simulatedMachine struct {
	*simulation
	i int
}

func (s simulatedMachine) setOpen(_ context.Context, open bool) error {
	s.open = open
	return nil
}

func (s simulatedMachine) join(context.Context) error {
	n := api.Node{ID: skepID(s.i), Status: api.NodeStatus{Addr: hostID(s.i)}}
	n.Spec.Role, n.ManagerStatus = api.NodeRoleManager, reachableAt(&n, "2378")
	n.Description.Engine.Plugins = []api.PluginDescription{{Type: "Engine API"}}
	s.nodes = append(s.nodes, n)
	return nil
}

func (s simulatedMachine) updateNode(_ context.Context, n *api.Node, spec api.NodeSpec) error {
	if spec.Role != n.Spec.Role {
		s.changeRole(n.ID, spec.Role)
	}
	s.node(n.ID).Spec = spec
	return nil
}

func (s simulatedMachine) listen(_ context.Context, port string) error {
	s.node(skepID(s.i)).ManagerStatus.Addr = hostID(s.i) + ":" + port
	return nil
}

func (s simulatedMachine) leave(context.Context) error {
	s.nodes = slices.DeleteFunc(s.nodes, func(n api.Node) bool { return n.ID == skepID(s.i) })
	return nil
}

func (s *simulation) changeRole(id string, role api.NodeRole) {
	if role == api.NodeRoleManager {
		s.later = append(s.later, func() {
			s.node(id).ManagerStatus = &api.ManagerStatus{Reachability: api.ReachabilityReachable, Addr: s.node(id).Status.Addr + ":2377"}
		})
		return
	}
	n := s.node(id)
	sameKind := func(other *api.Node) bool { return isManager(other) && isSkep(other) == isSkep(n) }
	if isLeader(n) && len((&swarm{nodes: s.nodes}).filter(sameKind)) > 1 {
		s.t.Errorf("the leader %s is demoted before others of its kind", id)
	}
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
func (s *simulation) run(back bool) {
	o := Options{Port: "2377", OtherPort: "2378", Back: back}
	finished := map[int]bool{}
	for range 10_000 {
		if len(s.later) > 0 && s.dice.IntN(3) == 0 {
			first := s.later[0]
			s.later = s.later[1:]
			first()
			s.check()
		}
		i := s.dice.IntN(machines)
		steps := planner{swarm: s.view(i), Options: o, change: simulatedMachine{s, i}}.next()
		if len(steps) == 0 {
			finished[i] = true
		} else if steps[0].Do != nil {
			clear(finished)
			s.checkPreview(i, o)
			s.log = append(s.log, fmt.Sprintf("machine %d: %s", i, steps[0].Before))
			if err := steps[0].Do(s.t.Context()); err != nil {
				s.t.Fatal(err)
			}
			s.check()
		}
		if len(finished) == machines && len(s.later) == 0 {
			return
		}
	}
	s.t.Error("the takeover does not end")
}

// checkPreview checks that a dry run on machine i leaves its input unchanged, and names every manager
// that has to go.
func (s *simulation) checkPreview(i int, o Options) {
	v := s.view(i)
	lines, err := preview(s.t.Context(), *v, o)
	if err != nil || !reflect.DeepEqual(v, s.view(i)) {
		s.t.Errorf("the dry run failed with %v, or changed the swarm", err)
	}
	for _, n := range v.filter(isManager) {
		demotes := func(line string) bool { return strings.HasPrefix(line, "demote") && strings.Contains(line, n.ID) }
		if slices.ContainsFunc(lines, demotes) != (isSkep(n) == o.Back) {
			s.t.Errorf("the dry run is wrong about manager %s: %q", n.ID, lines)
		}
	}
}

func TestPreview_listsTheStepsThatAreLeft(t *testing.T) {
	s := newSimulation(t, 0)
	want := func(o Options, lines ...string) {
		t.Helper()
		o.Port, o.OtherPort = "2377", "2378"
		got, err := preview(t.Context(), *s.view(0), o)
		if err != nil || !slices.Equal(got, lines) {
			t.Errorf("got %q, %v\nwant %q", got, err, lines)
		}
	}
	const (
		join   = "let this machine's skep join as a manager that runs no tasks"
		demote = "demote  (engine1),  (engine2),  (engine0), the leader last; they remain workers, and their tasks go on"
		port   = "let this machine's skep take port 2377"
	)
	want(Options{Back: true})
	want(Options{Managers: 1}, join, demote, port)
	s.nodes[1].ManagerStatus.Reachability = api.ReachabilityUnreachable
	want(Options{}, join, "wait for skep on 2 more machines: run skep takeover there, too", demote, port)
	s.nodes[1].ManagerStatus.Reachability = api.ReachabilityReachable

	s.run(false)
	slices.SortFunc(s.nodes, func(a, b api.Node) int { return strings.Compare(a.ID, b.ID) })
	for _, n := range s.nodes[machines:] {
		n.ManagerStatus.Leader = n.ID == skepID(1)
	}
	want(Options{})
	want(Options{Back: true}, "promote  (engine0),  (engine1),  (engine2)",
		"demote  (skep0),  (skep2),  (skep1), the leader last", "leave the swarm with this machine's skep")
}

func TestTakeover_thereAndBack(t *testing.T) {
	for seed := range longtest.Seeds(t, 50, 10_000) {
		s := newSimulation(t, seed)
		for range 2 {
			s.run(false)
			v := s.view(0)
			if len(v.skepManagers()) != machines || len(v.engineManagers()) != 0 || s.open {
				t.Errorf("after the takeover, the managers are %s", names(v.filter(isManager)))
			}
			for _, n := range v.skepManagers() {
				if portOf(n) != "2377" || mark(n) != "" {
					t.Errorf("manager %s has port %s and mark %q", n.ID, portOf(n), mark(n))
				}
			}
			s.run(true)
			if v := s.view(0); len(v.engineManagers()) != machines || len(v.nodes) != machines || s.open {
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
