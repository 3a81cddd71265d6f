package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/longtest"
)

var forecastLives = flag.Uint64("forecast-lives", 0, "live this many lives that test a forecast, from the seed -first on")

const (
	// observation is longer than any outage that a forecast announces.
	observation = 150 * time.Second
	// maxReadyTime is how long a simulated program may take to become ready. A forecast does not include that.
	maxReadyTime = 11 * time.Second
)

func TestForecast_comesTrue(t *testing.T) {
	if testing.Short() {
		t.Skip("left out with -short")
	}
	first := cmp.Or(*firstSeed, longtest.Seed())
	count := uint64(60)
	if longtest.Enabled() {
		count = 2000
	}
	failures := 0
	counts := map[string]int{}
	for seed := first; seed < first+cmp.Or(*forecastLives, count) && failures < maxViolations; seed++ {
		result := simulateWithLeases(t, seed, 5, (*failoverSwarm).testForecast)
		for what, n := range result.counts {
			counts[what] += n
		}
		if len(result.breaches) > 0 {
			failures++
			path := filepath.Join(os.TempDir(), fmt.Sprintf("skep-simulation-forecast-%d.txt", seed))
			if err := os.WriteFile(path, []byte(result.transcript), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Errorf("-first %d -forecast-lives 1: %s\nthe transcript is in %s", seed, result.breaches[0], path)
		}
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%7d %s", counts[what], what)
	}
	for _, what := range []string{"goes-on", "returns", "returns by a failover", "stays-down: placement", "stays-down: no-failover"} {
		if counts["answers: "+what] == 0 && *forecastLives == 0 {
			t.Errorf("no answer was %q", what)
		}
	}
}

// testForecast deploys some stacks, reads the forecast, and switches a machine off.
func (w *failoverSwarm) testForecast() {
	w.setUnreliable(false)
	w.arrangeNodes()
	for _, stack := range []string{"blog", "wiki", "shop", "mail"}[:2+w.rng.IntN(3)] {
		for _, spec := range w.randomStack(stack) {
			w.create(spec)
		}
		time.Sleep(w.upTo(15 * time.Second))
	}
	time.Sleep(pick(w.simulatedSwarm, w.upTo(10*time.Second), 40*time.Second, 40*time.Second))
	if n := w.node(); w.rng.IntN(6) == 0 && w.keepsMajority(n) {
		w.cutPower(n)
		time.Sleep(pick(w.simulatedSwarm, observation, 2*observation))
	}
	w.until(time.Minute, tasksInTransition)
	victim := w.anyVictim()

	leader, _ := w.log.leading()
	previews := scheduler.New(scheduler.Config{Images: leader.engines, Volumes: localvolume.Settings{MoveLimit: moveLimit}})
	answers := previews.Forecast(w.rules.truth(), time.Now())
	for _, answer := range answers {
		w.transcript.logf("forecast: %s %+v", answer.Name, answer.Without(victim.id).Text())
	}
	for stack, seen := range w.observeLoss(victim) {
		i := slices.IndexFunc(answers, func(answer *forecast.Stack) bool { return answer.Name == stack })
		w.compare(stack, answers[i].Without(victim.id), seen)
	}
}

// anyVictim returns a node that runs. Homes are more likely than others.
func (w *failoverSwarm) anyVictim() *node {
	candidates := slices.Clone(w.nodes)
	for r := range records.All(w.rules.truth()) {
		if home := w.nodeByID(r.Node.ID); home != nil {
			candidates = append(candidates, home, home)
		}
	}
	return pick(w.simulatedSwarm, slices.DeleteFunc(candidates, func(n *node) bool { return n.stop == nil })...)
}

// arrangeNodes gives the nodes zones, and lets some count as managers. The simulated managers are no nodes, so observeLoss
// takes the majority away if those nodes lose it.
func (w *failoverSwarm) arrangeNodes() {
	managers := pick(w.simulatedSwarm, 0, 1, 2, 3, 3, 3, 3, 3)
	for i, n := range w.nodes {
		w.updateNode(n.id, swarmv1.NodeSpec_ACTIVE, pick(w.simulatedSwarm, "a", "a", "b"))
		if i < managers {
			w.countAsManager(n)
		}
	}
	refusesImages := w.rng.IntN(5) == 0
	w.site.locked(func() { w.site.refusesImages = refusesImages })
}

// keepsMajority reports whether most of the nodes that count as managers run without one node.
func (w *failoverSwarm) keepsMajority(lost *node) bool {
	var all, left int
	for n := range w.rules.truth().Nodes.ByRole(swarmv1.NodeRole_MANAGER) {
		all++
		if other := w.nodeByID(n.GetId()); other != lost && other.stop != nil {
			left++
		}
	}
	return all == 0 || 2*left > all
}

// randomStack returns services with data, with several replicas, and on each node.
func (w *failoverSwarm) randomStack(stack string) (specs []*swarmv1.ServiceSpec) {
	failover := pick(w.simulatedSwarm, "manual", skeplabel.FailoverAuto, skeplabel.FailoverAuto, skeplabel.FailoverAuto, skeplabel.FailoverAuto)
	add := func(name string, replicas uint64, hasData bool) *swarmv1.ServiceSpec {
		spec := w.randomService(stack, name, replicas)
		spec.Annotations.Labels[skeplabel.Standby] = "10s"
		spec.Annotations.Labels[skeplabel.Failover] = failover
		if hasData {
			spec.GetTask().GetContainer().Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: stack + "_" + name, Target: "/data"}}
		}
		specs = append(specs, spec)
		return spec
	}
	databases := pick(w.simulatedSwarm, 0, 1, 1, 1, 2)
	for i := range databases {
		add(fmt.Sprint("db", i), 1, true)
	}
	web := add("web", pick[uint64](w.simulatedSwarm, 1, 1, 2, 3, 6), false)
	if databases > 0 && w.rng.IntN(3) == 0 {
		web.Annotations.Labels[skeplabel.After] = stack + "_db0"
	}
	if w.rng.IntN(4) == 0 {
		agent := add("agent", 0, w.rng.IntN(2) == 0)
		agent.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
		agent.Annotations.Labels["global"] = "true"
		agent.Task.Resources = nil
	}
	return specs
}

// randomService returns a service that may have a reservation, a constraint, a port of its machine and a built image.
func (w *failoverSwarm) randomService(stack, name string, replicas uint64) *swarmv1.ServiceSpec {
	spec := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{
			Name: stack + "_" + name, Labels: map[string]string{swarmv1.LabelStack: stack, skeplabel.Compose: "true"},
		},
		Task: &swarmv1.TaskSpec{
			Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: lasting + ":1"}},
			Resources: &swarmv1.ResourceRequirements{
				Reservations: &swarmv1.Resources{MemoryBytes: pick[int64](w.simulatedSwarm, 0, 0, 1, 1, 2, 3, 5) << 30},
			},
		},
		Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}},
	}
	switch w.rng.IntN(16) {
	case 0:
		spec.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.id==" + w.node().id}}
	case 1, 2:
		spec.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.labels.zone==" + pick(w.simulatedSwarm, "a", "b")}}
	case 3, 4:
		port := &swarmv1.PortConfig{TargetPort: 80, PublishedPort: 8080, PublishMode: swarmv1.PortConfig_HOST}
		spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{port}}
	}
	if w.rng.IntN(3) == 0 {
		w.build(spec, w.node())
	}
	return spec
}

func tasksInTransition(view *store.View) string {
	for t := range view.Tasks.All() {
		if tasks.Occupies(t) && !tasks.Serves(t) && !tasks.NodeDown(view.Nodes.Get(t.GetNodeId())) {
			return taskName(t) + " starts or stops"
		}
	}
	return ""
}

// observed is what has become of a stack after the loss of a machine.
type observed struct {
	// outage is the time from the loss until the last moment at which a service did not run, and lacking is that service.
	outage  time.Duration
	lacking string
	isDown  bool // at the end
	// lost is the longest period of writes that one of its volumes lacks.
	lost     time.Duration
	hasOrder bool // a service waits for another one
}

// observeLoss switches a machine off, and watches the services that have run until then. The result is by stack.
func (w *failoverSwarm) observeLoss(victim *node) map[string]*observed {
	before := w.servingServices()
	seen := map[string]*observed{}
	for s := range w.rules.truth().Services.All() {
		stack := records.StackOf(s)
		seen[stack] = cmp.Or(seen[stack], new(observed))
		seen[stack].hasOrder = seen[stack].hasOrder || skeplabel.AfterOf(s.GetSpec().GetAnnotations()) != nil
	}
	lostBefore := map[string]time.Duration{}
	w.site.locked(func() {
		for volume, writes := range w.site.acknowledged {
			lostBefore[volume] = w.site.missing(volume, writes)
		}
	})
	keepsMajority := w.keepsMajority(victim)
	lost := time.Now()
	w.cutPower(victim)
	watch := func() {
		for time.Since(lost) < observation {
			serving := w.servingServices()
			for _, o := range seen {
				o.isDown = false
			}
			for _, name := range slices.Sorted(maps.Keys(before)) {
				if o := seen[before[name]]; serving[name] == "" {
					o.outage = time.Since(lost) + time.Millisecond
					o.lacking = name
					o.isDown = true
				}
			}
			time.Sleep(time.Second / 2)
		}
	}
	if keepsMajority {
		w.oneOf(w.elect, func() {})
		watch()
	} else {
		w.withoutMajority(watch)
	}
	w.site.locked(func() {
		for volume, writes := range w.site.acknowledged {
			stack, _, _ := strings.Cut(volume, "_")
			seen[stack].lost = max(seen[stack].lost, w.site.missing(volume, writes)-lostBefore[volume])
		}
	})
	return seen
}

// missing returns for how many seconds the current copy of a volume lacks some writes. s.mu is held.
func (s *site) missing(volume string, writes []*write) (lost time.Duration) {
	kept := map[*write]bool{}
	for w := s.copyOn(s.home(volume).node, volume).data; w != nil; w = w.previous {
		kept[w] = true
	}
	for _, w := range writes {
		if !kept[w] {
			lost += time.Second
		}
	}
	return lost
}

// servingServices returns the stack of each service that has a task which clients can reach, by the service's name.
func (w *failoverSwarm) servingServices() map[string]string {
	stacks := map[string]string{}
	w.site.locked(func() {
		for _, e := range w.site.engines {
			for _, t := range e.runs() {
				if service := t.GetServiceAnnotations(); e.isOpen(t.GetId()) {
					stacks[service.GetName()] = service.GetLabels()[swarmv1.LabelStack]
				}
			}
		}
	})
	return stacks
}

// compare reports a stack that has not done what its answer has said.
func (w *failoverSwarm) compare(stack string, answer forecast.Loss, seen *observed) {
	kind := string(answer.Outcome)
	var isTrue bool
	switch answer.Outcome {
	case forecast.GoesOn:
		isTrue = seen.outage == 0
	case forecast.Returns:
		limit := answer.Outage
		if seen.hasOrder {
			limit += maxReadyTime
		}
		isTrue = seen.outage <= limit && seen.lost <= answer.MaxLoss
		if answer.MaxLoss > 0 {
			kind += " by a failover"
		}
	case forecast.StaysDown:
		// What skep was at work on may have been finished in the moment of the loss.
		isTrue = seen.isDown || answer.Obstacle.IsPending
		kind += ": " + string(answer.Obstacle.Cause)
	}
	w.site.locked(func() { w.site.counts["answers: "+kind]++ })
	if !isTrue {
		w.rules.violation("wrong forecast: stack %s %s, and the truth is %+v", stack, answer.Text(), *seen)
	}
}
