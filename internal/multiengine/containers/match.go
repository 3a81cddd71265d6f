package containers

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
)

// containerMatch holds the resolved filters of a container list.
type containerMatch struct {
	cluster           *state.Cluster
	all               bool
	project           bool             // see state.AsksForProject
	ownProject        bool             // see state.Cluster.AsksForOwnProject
	older, newerThan  *state.Container // exclusive bounds
	filters           apifilter.Args
	fullNames         state.FullNameFilter
	exited            map[int]bool
	ids               map[string]bool // nil without an id filter
	ancestors         map[string]bool // image IDs; nil without an ancestor filter
	publish, expose   []portRange
	task              *bool
	networks, volumes []string
}

// containerFilters are the filters of `docker ps`, plus node.
var containerFilters = []string{
	"ancestor", "annotation", "before", "exited", "expose", "health", "id", "isolation", "is-task", "label", "name",
	"network", "node", "publish", "since", "status", "volume",
}

// containerStates and containerHealths are the valid values of the status and health filters.
var (
	containerStates  = []string{"paused", "restarting", "removing", "running", "dead", "created", "exited"}
	containerHealths = []string{"starting", "healthy", "unhealthy", "none"}
)

func (cs *Containers) newContainerMatch(ctx context.Context, o ListOptions) (*containerMatch, error) {
	f := o.Filters
	if err := f.Validate(containerFilters...); err != nil {
		return nil, err
	}
	m := &containerMatch{cluster: cs.cluster, all: o.All || o.Limit > 0 || o.Before != "" || o.Since != "", filters: f,
		networks: f.Get("network"), volumes: f.Get("volume"), ownProject: cs.cluster.AsksForOwnProject(f)}
	m.project, m.fullNames = state.AsksForProject(f), cs.cluster.FullNameFilter(f)
	for _, s := range f.Get("status") {
		if !slices.Contains(containerStates, s) {
			return nil, state.Errorf(errdefs.ErrInvalidArgument, "invalid filter 'status=%s': use one of %s", s, strings.Join(containerStates, ", "))
		}
		m.all = true
	}
	for _, s := range f.Get("health") {
		if !slices.Contains(containerHealths, s) {
			return nil, state.Errorf(errdefs.ErrInvalidArgument, "invalid filter 'health=%s': use one of %s", s, strings.Join(containerHealths, ", "))
		}
	}
	if err := m.parseExitCodes(f.Get("exited")); err != nil {
		return nil, err
	}
	if f.Contains("is-task") {
		is, err := f.GetBool("is-task", false)
		if err != nil {
			return nil, err
		}
		m.task = &is
	}
	var err error
	if m.publish, err = parsePorts("publish", f.Get("publish")); err != nil {
		return nil, err
	}
	if m.expose, err = parsePorts("expose", f.Get("expose")); err != nil {
		return nil, err
	}
	if m.older, err = cs.resolveBound(ctx, append(f.Get("before"), o.Before)); err != nil {
		return nil, err
	}
	if m.newerThan, err = cs.resolveBound(ctx, append(f.Get("since"), o.Since)); err != nil {
		return nil, err
	}
	if f.Contains("ancestor") {
		m.ancestors = cs.images.Descendants(f.Get("ancestor"))
	}
	return m, nil
}

// resolveIDPrefixes returns the IDs that the prefixes match. A prefix that matches several
// containers is ignored.
func (cs *Containers) resolveIDPrefixes(prefixes []string, tasks []*state.Container) map[string]bool {
	ids := map[string]bool{}
	for _, prefix := range prefixes {
		if found := cs.cluster.ByIDPrefix(prefix, tasks...); found != nil {
			ids[found.ID] = true
		}
	}
	return ids
}

func (m *containerMatch) parseExitCodes(values []string) error {
	for _, s := range values {
		code, err := strconv.Atoi(s)
		if err != nil {
			return state.Errorf(errdefs.ErrInvalidArgument, "invalid filter 'exited=%s': give an exit code", s)
		}
		if m.exited == nil {
			m.exited = map[int]bool{}
		}
		m.exited[code] = true
	}
	return nil
}

// resolveBound returns the container named by a before or since filter, or nil if there is
// none.
func (cs *Containers) resolveBound(ctx context.Context, refs []string) (*state.Container, error) {
	for _, ref := range refs {
		if ref != "" {
			return cs.cluster.Find(ctx, ref)
		}
	}
	return nil, nil
}

// beforeRange reports whether the scan, newest first, has not reached the range yet.
func (m *containerMatch) beforeRange(c *state.Container) bool {
	return m.older != nil && !state.Newer(m.older, c)
}

// pastRange reports whether the scan has left the range.
func (m *containerMatch) pastRange(c *state.Container) bool {
	return m.newerThan != nil && !state.Newer(c, m.newerThan)
}

func (m *containerMatch) matches(c *state.Container) bool {
	f := m.filters
	s := &c.State
	active := s.Running || s.Paused || s.Restarting
	if m.cluster.Config.StandaloneSwarm && !c.Engine.Answers() {
		active = false
	}
	if m.project && !active && state.IsSuperseded(c.Container) {
		return false // it still has its labels, so Compose would start it beside its replacement
	}
	return (m.all || active) &&
		(m.exited == nil || m.exited[s.ExitCode] && !s.Running && !s.StartedAt.IsZero()) &&
		(m.ancestors == nil || m.descends(c.Container)) &&
		f.ExactMatch("status", s.Status) &&
		f.ExactMatch("health", healthOf(c)) &&
		f.ExactMatch("isolation", c.Host.Isolation) &&
		(m.ids == nil || m.ids[c.ID]) &&
		(!f.Contains("name") || m.matchesName(c)) &&
		f.MatchKVList("label", c.Labels) &&
		f.MatchKVList("annotation", c.Host.Annotations) &&
		(!m.ownProject || !m.isOtherMachines(c)) &&
		(!f.Contains("node") || state.MatchesNode(f, c.Engine)) &&
		(m.task == nil || *m.task == state.IsTask(c)) &&
		(m.publish == nil && m.expose == nil || m.matchesPort(c)) &&
		(len(m.networks) == 0 || m.matchesNetwork(c)) &&
		(len(m.volumes) == 0 || m.matchesVolume(c))
}

// isOtherMachines reports whether a container is taken to have been created by a user of another node: on that
// node's own socket, or on a manager that has kept it there without being told to.
func (m *containerMatch) isOtherMachines(c *state.Container) bool {
	if m.cluster.IsOwn(c.Engine) {
		return false
	}
	label := c.Labels.Get
	placed := label(state.LabelConstraints)+label(state.LabelAffinities)+label(state.LabelWhitelists) != ""
	moves := state.IsRescheduled(c.Labels)
	return c.Labels.Get(state.LabelSwarmID) == "" || m.cluster.Trusted(c.Engine) && !placed && !moves
}

// matchesName applies the name filter to the name as engines have it and as `docker ps` shows
// it.
func (m *containerMatch) matchesName(c *state.Container) bool {
	return slices.ContainsFunc(c.Names, func(n string) bool {
		return m.filters.Match("name", n) || m.filters.Match("name", "/"+n) || m.fullNames.Matches(state.FullName(c.Engine, n))
	})
}

func healthOf(c *state.Container) string {
	if c.State.Health.Status == "" {
		return "none"
	}
	return c.State.Health.Status
}

// matchesPort applies the filters publish and expose. If both are given, either may match, as
// in Docker Engine.
func (m *containerMatch) matchesPort(c *state.Container) bool {
	return slices.ContainsFunc(m.publish, func(r portRange) bool { return r.matchesPublished(c) }) ||
		slices.ContainsFunc(m.expose, func(r portRange) bool { return r.matchesExposed(c) })
}

func (m *containerMatch) matchesNetwork(c *state.Container) bool {
	for _, wanted := range m.networks {
		for _, n := range c.Networks {
			if wanted == n.Name || wanted == c.Engine.Name()+"/"+n.Name ||
				n.NetworkID != "" && (strings.HasPrefix(n.NetworkID, wanted) || strings.HasPrefix(networks.ShownID(m.cluster, c.Engine, n.Name, n.NetworkID), wanted)) {
				return true
			}
		}
	}
	return false
}

func (m *containerMatch) matchesVolume(c *state.Container) bool {
	for _, wanted := range m.volumes {
		for _, mount := range c.Mounts {
			if wanted == mount.Destination || mount.Name != "" && wanted == mount.Name || mount.Name == "" && wanted == mount.Source {
				return true
			}
		}
	}
	return false
}

// portRange is a value of a publish or expose filter.
type portRange struct {
	first, last uint16
	protocol    string
}

func parsePorts(filter string, values []string) ([]portRange, error) {
	var out []portRange
	for _, v := range values {
		first, last, protocol, ok := state.ParsePort(v)
		if !ok {
			return nil, state.Errorf(errdefs.ErrInvalidArgument, "invalid filter '%s=%s': write PORT[-PORT][/PROTOCOL]", filter, v)
		}
		out = append(out, portRange{first, last, protocol})
	}
	return out, nil
}

func (r portRange) contains(port uint16, protocol string) bool {
	return r.first <= port && port <= r.last && protocol == r.protocol
}

func (r portRange) matchesPublished(c *state.Container) bool {
	return slices.ContainsFunc(c.Ports, func(p engine.PublishedPort) bool { return p.PublicPort != 0 && r.contains(p.PublicPort, p.Type) })
}

func (r portRange) matchesExposed(c *state.Container) bool {
	return slices.ContainsFunc(c.Exposed, func(s string) bool {
		port, protocol, _ := strings.Cut(s, "/")
		n, err := strconv.ParseUint(port, 10, 16)
		return err == nil && r.contains(uint16(n), protocol)
	})
}

// descends reports whether a container's image passes the filter ancestor. A copy in another image
// store has another ID than the image that was asked for.
func (m *containerMatch) descends(c *engine.Container) bool {
	_, requested := images.Requested(c)
	return m.ancestors[c.ImageID] || m.ancestors[requested]
}
