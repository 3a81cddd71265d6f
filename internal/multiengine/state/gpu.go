package state

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// GPUChoice is the GPUs that a container gets on an engine.
type GPUChoice struct {
	// GPUs are all that are reserved. Counted are those among them that were chosen for the request's count.
	GPUs, Counted []GPU
	// Guessed is set if the request has names that the node does not report, so that all its GPUs are reserved.
	Guessed bool
	// Unknown is set if the node reports no GPUs, so that none are reserved.
	Unknown bool
}

// gpus returns the GPUs that the engine's node reports to the swarm.
func (m *Member) gpus() []GPU {
	if at := m.attributes.Load(); at != nil {
		return at.GPUs
	}
	return nil
}

// chooseGPUs returns the engines, among only or else all, that have the requested GPUs free. It returns nil if
// GPUs do not restrict the placement. The caller must hold c.scheduling.
func (c *Cluster) chooseGPUs(r *Request, only map[*engine.Engine]bool) (map[*engine.Engine]GPUChoice, error) {
	if r.GPUs == nil || !c.InSwarm() {
		return nil, nil
	}
	var candidates []*Member
	var gpus []GPU
	for _, m := range c.Members() {
		if len(m.gpus()) > 0 && (r.Allowed == nil || r.Allowed[m.Engine]) && isWanted(m, r) {
			candidates, gpus = append(candidates, m), append(gpus, m.gpus()...)
		}
	}
	if len(candidates) == 0 || !r.GPUs.asks(gpus) {
		return nil, nil // older engines report only the GPUs in their daemon.json
	}
	someExact := slices.ContainsFunc(candidates, func(m *Member) bool {
		_, exact := r.GPUs.named(m.gpus())
		return exact
	})
	choices := map[*engine.Engine]GPUChoice{}
	refused := &placement.UnplaceableError{Summary: "no node has the requested GPUs free"}
	for _, m := range candidates {
		choice, lack := r.GPUs.choose(m.gpus(), c.gpuUsers(m, r))
		if choice.Guessed && someExact {
			lack = "has other GPUs"
		}
		if lack == "" && only != nil && !only[m.Engine] {
			lack = "lacks something else that the container needs"
		}
		if lack == "" {
			choices[m.Engine] = choice
		} else {
			refused.Reasons = append(refused.Reasons, placement.Reason{Text: m.Name() + " " + lack, Nodes: 1})
		}
	}
	if len(choices) == 0 {
		return nil, refused
	}
	return choices, nil
}

// isWanted reports whether an engine meets the expressions and dependencies of a request, whatever its state.
func isWanted(m *Member, r *Request) bool {
	policy, err := placement.NewPolicy("spread", []string{"dependency", "affinity", "constraint", "whitelist"}, 0)
	node := m.PlacementNode()
	if err != nil || node == nil {
		return true
	}
	_, err = policy.Best([]*placement.Node{node}, &placement.Request{
		Dependencies: r.Dependencies, Affinities: r.Affinities, Constraints: r.Constraints, Whitelists: r.Whitelists,
	})
	return err == nil
}

// choose selects among the GPUs of a node. users are those of its GPUs by name. lack is the reason if the node
// cannot serve the request.
func (r *GPURequest) choose(gpus []GPU, users map[string]string) (choice GPUChoice, lack string) {
	named, exact := r.named(gpus)
	choice = GPUChoice{GPUs: named, Guessed: !exact}
	if !r.asks(gpus) {
		return choice, "has other GPUs"
	}
	var used []string
	for _, g := range gpus {
		switch user, isNamed := users[g.Name], slices.Contains(named, g); {
		case user != "" && isNamed:
			return choice, fmt.Sprintf("has given %s to %s", g.Name, user)
		case user != "":
			used = append(used, user)
		case r.All || (!isNamed && len(choice.Counted) < r.Count):
			choice.Counted = append(choice.Counted, g)
		}
	}
	if !r.All {
		choice.GPUs = append(choice.GPUs, choice.Counted...)
	}
	if len(choice.Counted) < r.Count {
		lack = fmt.Sprintf("has %d of %d free", len(gpus)-len(used), len(gpus))
		if len(used) > 0 {
			lack += ", and has given the others to " + SomeOf(slices.Compact(used))
		}
	}
	return choice, lack
}

// gpuUsers returns what uses the GPUs of an engine, by their names, apart from r and the container that it
// replaces. The caller must hold c.scheduling.
func (c *Cluster) gpuUsers(m *Member, r *Request) map[string]string {
	users := map[string]string{}
	for res := range m.reservations {
		if res.swarmID == r.SwarmID || res.expired() {
			continue
		}
		for _, g := range res.GPUs.GPUs {
			users[g.Name] = "a container that is being created"
		}
	}
	for _, other := range m.Containers() {
		replaced := other.ID == r.RescheduledID || (r.Replaced != nil && other.ID == r.Replaced.ID)
		if replaced || other.Labels.Get(LabelSwarmID) == r.SwarmID {
			continue
		}
		for _, g := range RequestedGPUs(other.Host).held(m.gpus()) {
			users[g.Name] = "container " + other.Name()
		}
	}
	for name, task := range c.Config.Swarm.TaskGPUs(m.attributes.Load().ID) {
		users[name] = "task " + task
	}
	return users
}

// enginesOf returns the engines of choices as a set.
func enginesOf(choices map[*engine.Engine]GPUChoice) map[*engine.Engine]bool {
	engines := make(map[*engine.Engine]bool, len(choices))
	for e := range choices {
		engines[e] = true
	}
	return engines
}

// CheckGPUs returns an error if a GPU of a reservation has another user by now: the leader and other managers do
// not know this manager's reservations, only containers that exist.
func (c *Cluster) CheckGPUs(res *Reservation, r *Request) error {
	if len(res.GPUs.GPUs) == 0 {
		return nil
	}
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	users := c.gpuUsers(res.member, r)
	for _, g := range res.GPUs.GPUs {
		if user := users[g.Name]; user != "" {
			return Errorf(errdefs.ErrConflict, "GPU %s of node %s was given to %s meanwhile: create the container again",
				g.Name, res.Engine.Name(), user)
		}
	}
	return nil
}
