package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

var forecastLives = flag.Uint64("forecast-lives", 0, "live this many lives that test a forecast, from the seed -first on")

const (
	// observation is longer than any outage that a forecast announces.
	observation = 150 * time.Second
	// maxReadyTime is how long the image lasting may take to become ready. That is random, so its last start does not show it.
	maxReadyTime = 11 * time.Second
)

func TestForecast_comesTrue(t *testing.T) {
	if testing.Short() {
		t.Skip("left out with -short")
	}
	all := series{name: "forecast", chosen: *forecastLives, usual: 60, long: 2000}
	for _, what := range []string{"goes-on", "returns", "returns by a failover", "stays-down: placement", "stays-down: no-failover"} {
		all.wanted = append(all.wanted, "answers: "+what)
	}
	all.run(t, func(seed uint64) outcome { return simulateWithLeases(t, seed, 5, (*failoverSwarm).testForecast) })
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
	w.checkLossOf(w.anyVictim(), w.verdicts())
}

// previews returns a scheduler that only answers questions, as the leader has one.
func (w *failoverSwarm) previews() *scheduler.Scheduler {
	leader, _ := w.log.leading()
	return scheduler.New(scheduler.Config{Images: leader.engines, Managers: w.raftMembers, Volumes: volumeSettings()})
}

func (w *failoverSwarm) verdicts() []*forecast.Stack {
	return w.previews().Forecast(w.rules.truth(), time.Now())
}

// verdictOf returns the verdict of a stack, or nil.
func verdictOf(all []*forecast.Stack, stack string) *forecast.Stack {
	i := slices.IndexFunc(all, func(v *forecast.Stack) bool { return v.Name == stack })
	if i < 0 {
		return nil
	}
	return all[i]
}

// checkLossOf switches a machine off, and checks that each stack does what its verdict has said.
func (w *failoverSwarm) checkLossOf(victim *node, verdicts []*forecast.Stack) {
	for _, v := range verdicts {
		w.transcript.logf("forecast: %s %s", v.Name, v.Without(victim.id).Text())
	}
	seen := w.observeLoss(victim)
	for _, v := range verdicts {
		w.compare(v.Name, v.Without(victim.id), seen[v.Name])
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

// raftMembers stands in for Raft's view of the nodes that count as managers. The tests of package raft show that it finds a
// log that hangs, sooner than noticeOfHang.
func (w *failoverSwarm) raftMembers() map[string]*swarmv1.ManagerStatus {
	members := map[string]*swarmv1.ManagerStatus{}
	for stored := range w.rules.truth().Nodes.ByRole(swarmv1.NodeRole_MANAGER) {
		n := w.nodeByID(stored.GetId())
		members[n.id] = &swarmv1.ManagerStatus{Leader: n == w.raftLeader(), Reachability: swarmv1.RaftMemberStatus_REACHABLE}
		if !n.canVote() {
			members[n.id].Reachability = swarmv1.RaftMemberStatus_UNREACHABLE
		}
	}
	return members
}

// raftLeader returns the node that counts as the leader. The managers are the first nodes.
func (w *failoverSwarm) raftLeader() *node {
	return w.nodes[slices.IndexFunc(w.nodes, (*node).canVote)]
}

func (n *node) canVote() bool { return n.stop != nil && !n.logHangs }

// keepsMajority reports whether most of the nodes that count as managers run and store entries without one node.
func (w *failoverSwarm) keepsMajority(lost *node) bool {
	var all, left int
	for n := range w.rules.truth().Nodes.ByRole(swarmv1.NodeRole_MANAGER) {
		all++
		if other := w.nodeByID(n.GetId()); other != lost && other.canVote() {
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
	hasOrder bool // a service waits for another one, whose time to become ready is random
	isOdd    bool // before the loss, a service was idle or lacked a ready task
	// idle is a service that had no task to lose, and stranded one of those whose data is on a machine that is off at the end.
	idle, stranded string
}

// observeLoss switches a machine off, and watches the services that have run until then. The result is by stack.
func (w *failoverSwarm) observeLoss(victim *node) map[string]*observed {
	before := w.servingServices()
	seen := map[string]*observed{}
	for s := range w.rules.truth().Services.All() {
		stack := records.StackOf(s)
		seen[stack] = cmp.Or(seen[stack], new(observed))
		isRandom := strings.HasPrefix(imageOf(s.GetSpec().GetTask()), lasting)
		seen[stack].hasOrder = seen[stack].hasOrder || isRandom && skeplabel.AfterOf(s.GetSpec().GetAnnotations()) != nil
		seen[stack].isOdd = seen[stack].isOdd || before[records.NameOf(s)] == "" || !runsFully(w.rules.truth(), s)
	}
	lostBefore := w.site.missingWrites()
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
	w.inspectData(seen, before, lostBefore)
	return seen
}

// inspectData adds what has become of the volumes of each service. served has the services that ran before the loss.
func (w *failoverSwarm) inspectData(seen map[string]*observed, served map[string]string, lostBefore map[string]time.Duration) {
	lost := w.site.missingWrites()
	for s := range w.rules.truth().Services.All() {
		o := seen[records.StackOf(s)]
		runsAgain := !tasks.IsJob(s) || skeplabel.ScheduleOf(s.GetSpec()) != nil
		isIdle := served[records.NameOf(s)] == "" && runsAgain
		if isIdle {
			o.idle = records.NameOf(s)
		}
		for _, m := range s.GetSpec().GetTask().GetContainer().GetMounts() {
			o.lost = max(o.lost, lost[m.GetSource()]-lostBefore[m.GetSource()])
			var home *node
			w.site.locked(func() { home = w.nodeByID(w.site.home(m.GetSource()).node) })
			if isIdle && home != nil && home.stop == nil {
				o.stranded = records.NameOf(s)
			}
		}
	}
}

// missingWrites returns for how many seconds the current copy of each volume lacks some writes.
func (s *site) missingWrites() map[string]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	lost := map[string]time.Duration{}
	for volume, writes := range s.acknowledged {
		kept := map[*write]bool{}
		for w := s.copyOn(s.home(volume).node, volume).data; w != nil; w = w.previous {
			kept[w] = true
		}
		seconds := map[int64]bool{}
		for _, w := range writes {
			if !kept[w] {
				seconds[w.at.Unix()] = true
			}
		}
		lost[volume] = time.Duration(len(seconds)) * time.Second
	}
	return lost
}

// servingServices returns the stack of each service that has a task which answers clients with its data, by the service's name.
func (w *failoverSwarm) servingServices() map[string]string {
	stacks := map[string]string{}
	w.site.locked(func() {
		for _, e := range w.site.engines {
			for _, t := range e.runs() {
				if service := t.GetServiceAnnotations(); e.answersWithData(t) {
					stacks[service.GetName()] = service.GetLabels()[swarmv1.LabelStack]
				}
			}
		}
	})
	return stacks
}

// answersWithData is false for a job, and for a replica that has only a separate copy of its volume. The storage's mu is held.
func (e *fencedEngine) answersWithData(t *swarmv1.Task) bool {
	isApart := func(m mount) bool { return !global(t) && !e.site.isHome(e.node, m.volume) }
	isReachable := e.isOpen(t.GetId()) && e.listens(t)
	return isReachable && t.GetJobIteration() == nil && !slices.ContainsFunc(mountsOf(t), isApart)
}

// compare reports a stack that has not done what its answer has said.
func (w *failoverSwarm) compare(stack string, answer forecast.Loss, seen *observed) {
	kind := string(answer.Outcome)
	var isTrue bool
	switch answer.Outcome {
	case forecast.GoesOn:
		isTrue = seen.outage == 0 && seen.stranded == ""
	case forecast.Returns:
		limit := answer.Outage
		if seen.hasOrder {
			limit += maxReadyTime
		}
		isTrue = seen.outage <= limit && seen.lost <= answer.MaxLoss && seen.stranded == ""
		if answer.MaxLoss > 0 {
			kind += " by a failover"
		}
	case forecast.StaysDown:
		// Only a start would show that an idle service lacks something other than its data.
		cannotStart := seen.idle != "" && slices.Contains([]forecast.Cause{forecast.NoMajority, forecast.NoImage, forecast.NoNode}, answer.Obstacle.Cause)
		// What skep was at work on may have been finished in the moment of the loss.
		isTrue = seen.isDown || seen.stranded != "" || cannotStart || answer.Obstacle.IsPending
		kind += ": " + string(answer.Obstacle.Cause)
	case forecast.NotChecked:
		// It promises nothing, but a stack in which all is well must get an answer.
		isTrue = seen.isOdd
	}
	w.count("answers: " + kind)
	if !isTrue {
		w.rules.violation("wrong forecast: stack %s %s, and the truth is %+v", stack, answer.Text(), *seen)
	}
}
