package state

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// Reservation reserves resources and a name for a container that is being created, or a name
// for a rename. Placement and name checks include it until the container is in the index.
type Reservation struct {
	Engine *engine.Engine // nil for a rename
	GPUs   GPUChoice

	name     string  // "" if the engine chooses the name
	swarmID  string  // "" for a rename
	member   *Member // the engine's member; nil for a rename
	workload *placement.Workload
	cpu      int64
	memory   int64
	volumes  []string  // volumes whose data the container will have on this engine
	since    time.Time // creation time; zero for a rename
	// until is the time at which the reservation expires; zero for none. It is set for a
	// container that was created but is not in its engine's inventory yet. Guarded by
	// Cluster.scheduling.
	until time.Time
}

// ListingTimeout is the maximum time for which the reservation of a created container remains until
// the container is in its engine's inventory.
const ListingTimeout = time.Minute

func (r *Reservation) expired() bool { return !r.until.IsZero() && time.Now().After(r.until) }

// checkNameFree returns an error if the name belongs to a container or is reserved. The caller
// must hold c.scheduling.
func (c *Cluster) checkNameFree(name, exceptID string) error {
	if name == "" {
		return nil
	}
	c.mu.RLock()
	for _, other := range c.index.byName[name] {
		if other.ID != exceptID {
			c.mu.RUnlock()
			return nameConflict(name, strconv.Quote(other.ID)+" on node "+other.Engine.Name())
		}
	}
	c.mu.RUnlock()
	for r := range c.reserved {
		if r.name == name && !r.expired() {
			return nameConflict(name, "that is being created")
		}
	}
	return nil
}

// checkNoTask returns an error if a name refers to a task, so that a container of that name could not
// be found.
func (c *Cluster) checkNoTask(name string) error {
	if tasks := c.tasksNamed(name); len(tasks) > 0 {
		return Errorf(errdefs.ErrConflict, "Conflict. The container name %q refers to task %s of a service. Choose another name.",
			"/"+name, tasks[0].ID)
	}
	return nil
}

func nameConflict(name, owner string) error {
	return Errorf(errdefs.ErrConflict, "Conflict. The container name %q is already in use by container %s. You have to remove (or rename) that container to be able to reuse that name.", "/"+name, owner)
}

// PlainName returns a container's name without the slash that the API puts before it.
func PlainName(name string) string { return strings.TrimPrefix(name, "/") }

// Reserve chooses an engine for a container or a build and reserves resources there. The caller
// must release the reservation with Release or ReleaseAfterCreate, whether or not the container
// is created.
func (c *Cluster) Reserve(r *Request) (*Reservation, error) {
	if err := c.checkNoTask(r.Name); err != nil && r.RescheduledID == "" {
		return nil, err
	}
	c.roster.prepare()
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	if err := c.checkNameFree(r.Name, r.RescheduledID); err != nil {
		return nil, err
	}
	only, because, err := c.followVolumes(r)
	if err != nil {
		return nil, err
	}
	chosen, gpus, err := c.place(r, only)
	if err != nil {
		if refused, ok := errors.AsType[*placement.UnplaceableError](err); ok && c.Config.StandaloneSwarm {
			refused.ShortageFirst()
		}
		if because != "" {
			err = fmt.Errorf("%w\n%s; %s", err, because, withoutDataHint)
		}
		return nil, err
	}
	res := &Reservation{
		Engine: chosen.Engine, name: r.Name, swarmID: r.SwarmID, member: chosen,
		workload: r.workload(), cpu: r.CPU, memory: r.Memory,
		volumes: r.Volumes, since: time.Now(), GPUs: gpus,
	}
	c.reserve(res)
	return res, nil
}

// place chooses an engine, among only or else all, and GPUs there; c.scheduling must be held.
func (c *Cluster) place(r *Request, only map[*engine.Engine]bool) (chosen *Member, gpus GPUChoice, err error) {
	choices, err := c.chooseGPUs(r, only)
	if err != nil {
		return nil, gpus, err
	}
	if choices != nil {
		only = enginesOf(choices)
	}
	switch {
	case r.Home != nil:
		chosen, err = c.checkEngine(r.Home, only, r)
	case r.Replaced != nil:
		chosen, err = c.checkEngine(r.Replaced.Engine, only, r)
	default:
		chosen, err = c.best(c.Config.Policy, only, &r.Request)
	}
	switch {
	case choices == nil:
		return chosen, GPUChoice{Unknown: c.InSwarm() && r.GPUs != nil && r.GPUs.asks(nil)}, err
	case err != nil:
		return nil, gpus, fmt.Errorf("%w\nonly nodes that have the requested GPUs free were considered", err)
	}
	return chosen, choices[chosen.Engine], nil
}

// checkEngine checks that the only engine that comes into question is suitable, once a container that r replaces
// is removed; c.scheduling must be held.
func (c *Cluster) checkEngine(e *engine.Engine, only map[*engine.Engine]bool, r *Request) (*Member, error) {
	c.updateNodes()
	i := slices.IndexFunc(c.roster.members, func(m *Member) bool { return m.Engine == e })
	if i < 0 || !only[e] {
		return c.best(c.Config.Policy, only, &r.Request)
	}
	m, node, req := c.roster.members[i], *c.roster.nodes[i], r.Request
	if old := r.Replaced; old != nil {
		isOld := func(w *placement.Workload) bool { return w.ID == old.ID }
		if slices.ContainsFunc(node.Workloads, isOld) {
			node.Workloads = slices.DeleteFunc(slices.Clone(node.Workloads), isOld)
			node.UsedCPU -= c.Shares().reserved(old.Host, m.Identity().CPUs)
			node.UsedMemory -= max(old.Host.Memory, 0)
		}
	}
	if r.Home != nil && e.Answers() {
		node.Health = max(node.Health, 1)
	}
	if r.Home != nil && c.Config.RunHere {
		req.CPU, req.Memory = 0, 0 // a single engine accepts limits whatever their sum
	}
	_, err := c.Config.Policy.Best([]*placement.Node{&node}, &req)
	return m, err
}

// PreferredEngine returns the healthy engine that the placement strategy ranks first, among the
// given ones or, if only is nil, among all. Nothing is reserved there.
func (c *Cluster) PreferredEngine(only map[*engine.Engine]bool) (*engine.Engine, error) {
	policy, err := placement.NewPolicy(c.Config.Policy.Strategy(), []string{"health"}, 0)
	if err != nil {
		return nil, err
	}
	c.roster.prepare()
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	chosen, err := c.best(policy, only, &placement.Request{})
	if err != nil {
		return nil, err
	}
	return chosen.Engine, nil
}

// reserve adds a reservation, and drop removes it. The caller must hold c.scheduling.
func (c *Cluster) reserve(res *Reservation) {
	c.reserved[res] = struct{}{}
	if res.member != nil {
		if res.member.reservations == nil {
			res.member.reservations = map[*Reservation]struct{}{}
		}
		res.member.reservations[res] = struct{}{}
		c.roster.mark(res.member)
	}
}

func (c *Cluster) drop(res *Reservation) {
	delete(c.reserved, res)
	if res.member != nil {
		delete(res.member.reservations, res)
		c.roster.mark(res.member)
	}
}

// Release releases a reservation at once.
func (c *Cluster) Release(res *Reservation) {
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	c.drop(res)
}

// ReleaseAfterCreate releases a reservation after a create. If a container was created that is
// not in its engine's inventory yet, the reservation remains until it is, but at most for
// ListingTimeout.
func (c *Cluster) ReleaseAfterCreate(res *Reservation, shown bool) {
	if shown {
		c.Release(res)
		return
	}
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	res.until = time.Now().Add(ListingTimeout)
	c.roster.mark(res.member) // the container may be in the inventory by now
}

// ReserveName reserves the new name of a container for a rename.
func (c *Cluster) ReserveName(name, id string) (*Reservation, error) {
	if err := c.checkNoTask(name); err != nil {
		return nil, err
	}
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	if err := c.checkNameFree(name, id); err != nil {
		return nil, err
	}
	res := &Reservation{name: name}
	c.reserve(res)
	return res, nil
}

// Reservations returns the number of containers and builds that are being created.
func (c *Cluster) Reservations() int {
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	return len(c.reserved)
}
