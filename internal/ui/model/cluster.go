package model

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// cluster is the mutable state from which views are built. It caches the objects of the last view, and
// rebuilds only those that have changed.
type cluster struct {
	view    *View  // the last view
	loaded  bool   // the initial lists have been read
	problem string // why the state may be out of date
	api     identity
	expires time.Time // when the view must be rebuilt even without a change; zero for never
	// nodesProblem is why the nodes cannot be listed; "" if they can.
	nodesProblem string
	// manyEngines is set if the API lists containers of several engines, with names like NODE/NAME.
	manyEngines bool

	nodes    map[string]*nodeState
	services map[string]*serviceState
	tasks    map[string]*taskState

	containers map[string]*containerState
	sorted     []*Container // cache of all containers, sorted by name; nil after a change
	users      *users       // cache of containerUsers; nil after a change
	networks   []*Network
	volumes    []*Volume
	secrets    map[string]*Secret
	configs    map[string]*Secret
	events     []*Event // newest first; copied on write, because views share it
	// statuses has the local volumes by name. It is nil if the managers do not track volumes.
	statuses  map[string]*volumestatus.Volume
	snapshots *snapshot.Overview // nil without the route; replaced as a whole, because views share its maps
	// lastEvent is the time of the last event that the API has sent.
	lastEvent time.Time
	// watched is the time since which every change of a task was seen. It is zero if tasks are polled.
	watched time.Time
	// networkNames maps network IDs to names. Services refer to networks by ID.
	networkNames map[string]string
}

// nodeState is a node with its tasks. A task may be known before its node.
type nodeState struct {
	base  *Node // without tasks and reservations; nil if the node is unknown
	full  *Node // cache of fullNode; nil after a change
	tasks map[string]*taskState
}

// serviceState is a service with its tasks. A task may be known before its service.
type serviceState struct {
	spec    *swarm.Service
	base    *Service // without tasks, counts and problem; nil if the service is unknown
	full    *Service // cache of fullService; nil after a change
	tasks   map[string]*taskState
	expires time.Time // when full must be rebuilt even without a change; zero for never
	history history
}

func newCluster(last *View) *cluster {
	return &cluster{
		view: last, problem: last.Problem,
		nodes: map[string]*nodeState{}, services: map[string]*serviceState{}, tasks: map[string]*taskState{},
		containers: map[string]*containerState{}, networkNames: map[string]string{},
		secrets: map[string]*Secret{}, configs: map[string]*Secret{},
	}
}

func (c *cluster) node(id string) *nodeState {
	n := c.nodes[id]
	if n == nil {
		n = &nodeState{tasks: map[string]*taskState{}}
		c.nodes[id] = n
	}
	return n
}

func (c *cluster) service(id string) *serviceState {
	s := c.services[id]
	if s == nil {
		s = &serviceState{tasks: map[string]*taskState{}}
		c.services[id] = s
	}
	return s
}

// setNode stores a node. If base is nil, it removes the node.
func (c *cluster) setNode(id string, base *Node) {
	if base == nil && c.nodes[id] == nil {
		return
	}
	n := c.node(id)
	if base != nil {
		base.Closed = c.isClosed(base)
	}
	if reflect.DeepEqual(n.base, base) {
		return
	}
	if n.base == nil || base == nil || n.base.Closed != base.Closed || n.base.Health() != base.Health() {
		c.sorted = nil // containers show these
	}
	n.base, n.full = base, nil
	for _, t := range n.tasks {
		c.invalidate(t)
	}
	if base == nil && len(n.tasks) == 0 {
		delete(c.nodes, id)
	}
}

// setNodes replaces all nodes.
func (c *cluster) setNodes(all []*Node) {
	known := make(map[string]bool, len(all))
	for _, n := range all {
		known[n.ID] = true
		c.setNode(n.ID, n)
	}
	for id := range c.nodes {
		if !known[id] {
			c.setNode(id, nil)
		}
	}
}

// setService stores a service. If spec is nil, it removes the service.
func (c *cluster) setService(id string, spec *swarm.Service) {
	if spec == nil && c.services[id] == nil {
		return
	}
	s := c.service(id)
	var base *Service
	if spec != nil {
		base = convertService(spec, c.networkNames, c.api.watch != nil)
	}
	s.spec = spec
	if reflect.DeepEqual(s.base, base) {
		return
	}
	s.base, s.full = base, nil
	for _, t := range s.tasks {
		c.invalidate(t)
	}
	if base == nil && len(s.tasks) == 0 {
		delete(c.services, id)
	}
}

// setServices replaces all services.
func (c *cluster) setServices(all []swarm.Service) {
	known := make(map[string]bool, len(all))
	for i := range all {
		known[all[i].ID] = true
		c.setService(all[i].ID, &all[i])
	}
	for id := range c.services {
		if !known[id] {
			c.setService(id, nil)
		}
	}
}

// setNetworkNames stores the names of networks, and updates the services that use them.
func (c *cluster) setNetworkNames(names map[string]string) {
	changed := false
	for id, name := range names {
		if c.networkNames[id] != name {
			c.networkNames[id], changed = name, true
		}
	}
	if !changed {
		return
	}
	for id, s := range c.services {
		if s.spec != nil {
			c.setService(id, s.spec)
		}
	}
}

// invalidate drops the cached objects of a task, its service and its node.
func (c *cluster) invalidate(t *taskState) {
	t.shown = nil
	c.service(t.service).full = nil
	if t.node != "" {
		c.node(t.node).full = nil
	}
}

// connect records which server a new session has reached. If it belongs to a different cluster, all state is
// discarded.
func (c *cluster) connect(api identity, manyEngines bool) {
	if !api.sameCluster(c.api) {
		*c = *newCluster(c.view)
	}
	c.api, c.manyEngines = api, manyEngines
}

// next returns a view of the current state. It returns the previous view if nothing has changed.
func (c *cluster) next() *View {
	old := c.view
	v := *old
	v.Problem = cmp.Or(c.problem, c.nodesProblem)
	if c.loaded {
		v.Kind, v.Name, v.Server, v.User = c.api.kind, c.api.info.Name, c.api.server, c.api.user
		v.Skep = c.api.watch != nil
		v.OneEngine = !c.manyEngines
		c.fill(&v)
	}
	if v.equal(old) {
		return old
	}
	v.Version++
	c.view = &v
	return &v
}

// fill sets the lists of a view, and reuses those that have not changed.
func (c *cluster) fill(v *View) {
	v.Services = reuse(v.Services, c.viewServices())
	v.Nodes = reuse(v.Nodes, c.viewNodes())
	v.Containers = reuse(v.Containers, c.viewContainers())
	v.Events = reuse(v.Events, c.events)
	services, containers := c.serviceUsers(), c.containerUsers()
	v.Networks = share(v.Networks, c.viewNetworks(services, containers), func(n *Network) string { return n.ID })
	v.Volumes = share(v.Volumes, c.viewVolumes(containers), func(v *Volume) string { return v.Name })
	v.TracksVolumes = c.statuses != nil
	v.SupportsSnapshots = c.snapshots != nil
	v.Snapshots = *cmp.Or(c.snapshots, &snapshot.Overview{})
	v.Secrets = share(v.Secrets, withUsers(c.secrets, services.secrets), func(s *Secret) string { return s.ID })
	v.Configs = share(v.Configs, withUsers(c.configs, services.configs), func(s *Secret) string { return s.ID })
}

// equal reports whether two views have the same objects.
func (v *View) equal(w *View) bool {
	return v.Problem == w.Problem && v.Kind == w.Kind && v.Name == w.Name && v.Server == w.Server && v.User == w.User &&
		v.OneEngine == w.OneEngine && v.SupportsSnapshots == w.SupportsSnapshots && reflect.DeepEqual(v.Snapshots, w.Snapshots) &&
		slices.Equal(v.Nodes, w.Nodes) && slices.Equal(v.Services, w.Services) && slices.Equal(v.Containers, w.Containers) &&
		slices.Equal(v.Networks, w.Networks) && slices.Equal(v.Volumes, w.Volumes) && v.TracksVolumes == w.TracksVolumes &&
		slices.Equal(v.Secrets, w.Secrets) && slices.Equal(v.Configs, w.Configs) && slices.Equal(v.Events, w.Events)
}

// reuse returns prev if it equals next. Otherwise it returns next.
func reuse[T comparable](prev, next []T) []T {
	if slices.Equal(prev, next) {
		return prev
	}
	return next
}

// share replaces each unchanged object in next with its pointer from prev. It returns prev if nothing has
// changed, and next otherwise.
func share[T any](prev, next []*T, key func(*T) string) []*T {
	before := make(map[string]*T, len(prev))
	for _, o := range prev {
		before[key(o)] = o
	}
	for i, n := range next {
		if o := before[key(n)]; o != nil && reflect.DeepEqual(o, n) {
			next[i] = o
		}
	}
	return reuse(prev, next)
}

func (c *cluster) viewNodes() []*Node {
	all := make([]*Node, 0, len(c.nodes))
	for _, n := range c.nodes {
		if n.base == nil {
			continue
		}
		if n.full == nil {
			n.full = c.fullNode(n)
		}
		all = append(all, n.full)
	}
	slices.SortFunc(all, func(a, b *Node) int { return cmp.Or(compareNames(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return all
}

func (c *cluster) viewServices() []*Service {
	all, now := make([]*Service, 0, len(c.services)), time.Now()
	c.expires = time.Time{}
	for _, s := range c.services {
		if s.base == nil {
			continue
		}
		expired := !s.expires.IsZero() && !now.Before(s.expires)
		if s.full == nil || expired {
			s.full = c.fullService(s)
		}
		if !s.expires.IsZero() && (c.expires.IsZero() || s.expires.Before(c.expires)) {
			c.expires = s.expires
		}
		all = append(all, s.full)
	}
	slices.SortFunc(all, func(a, b *Service) int { return cmp.Or(compareNames(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return all
}
