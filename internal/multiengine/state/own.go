package state

import (
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// IsOwn reports whether e is the engine of this manager's node. That is never so without a swarm.
func (c *Cluster) IsOwn(e *engine.Engine) bool {
	id := e.Identity()
	return c.Config.OwnNode != nil && id != nil && id.ID == c.Config.OwnNode()
}

// ActsAsOwn reports whether users take this manager for the engine e.
func (c *Cluster) ActsAsOwn(e *engine.Engine) bool { return c.Config.RunHere && c.IsOwn(e) }

// PreferOwn returns those of several matches for a name that are on the engine which the manager acts as, or all if
// there are none. It does not modify found.
func PreferOwn[T any](c *Cluster, found []T, engineOf func(T) *engine.Engine) []T {
	if len(found) < 2 || !c.Config.RunHere {
		return found
	}
	own := slices.DeleteFunc(slices.Clone(found), func(match T) bool { return !c.IsOwn(engineOf(match)) })
	if len(own) == 0 {
		return found
	}
	return own
}

// AsksForOwnProject reports whether a list must leave out the Compose projects of other machines. Compose selects a
// project by its label, and replaces or removes all that it finds.
func (c *Cluster) AsksForOwnProject(f apifilter.Args) bool {
	return c.Config.RunHere && !f.Contains("node") && AsksForProject(f)
}

// AsksForProject reports whether filters select a Compose project.
func AsksForProject(f apifilter.Args) bool {
	isProject := func(label string) bool { return strings.HasPrefix(label, "com.docker.compose.project=") }
	return slices.ContainsFunc(f.Get("label"), isProject)
}

// ShownIP returns the address that replaces 0.0.0.0 in the published ports of an engine, or "" if that stays.
func (c *Cluster) ShownIP(e *engine.Engine) string {
	if c.ActsAsOwn(e) {
		return ""
	}
	return PublicIP(e)
}

// OwnEngine returns the engine of this manager's node, with an error if it cannot take a new container or network.
// The engine is nil if it is not a part of the cluster.
func (c *Cluster) OwnEngine() (*engine.Engine, error) {
	if c.Config.OwnNode == nil {
		return nil, Errorf(errdefs.ErrNotFound, "this manager has no engine of its own")
	}
	id := c.Config.OwnNode()
	members := c.Members()
	i := slices.IndexFunc(members, func(m *Member) bool { return m.nodeID() == id })
	const denied = "managers cannot change this machine's engine: its skep daemon needs --engine-api full"
	if i < 0 {
		return nil, Errorf(errdefs.ErrFailedPrecondition, denied)
	}
	switch own := members[i]; {
	case own.attributes.Load().ReadOnly:
		return own.Engine, Errorf(errdefs.ErrFailedPrecondition, denied)
	case !own.Answers():
		return own.Engine, Unreachable(own.Engine, "this machine's engine does not answer")
	default:
		return own.Engine, nil
	}
}

// HasExpressions reports whether the user has given constraints, affinities or whitelists.
func (r *Request) HasExpressions() bool {
	return len(r.Constraints)+len(r.Affinities)+len(r.Whitelists) > 0
}

// Admits reports whether the expressions of a request allow an engine. A soft one counts if another engine meets it.
func (c *Cluster) Admits(r *Request, e *engine.Engine) (bool, error) {
	var nodes []*placement.Node
	at := -1
	for _, m := range c.Members() {
		node := m.PlacementNode()
		if node == nil || m.Engine != e && m.Health() == 0 {
			continue
		}
		if m.Engine == e {
			at = len(nodes)
		}
		nodes = append(nodes, node)
	}
	preferred, err := c.Config.Policy.Preferred(nodes, &placement.Request{
		Constraints: r.Constraints, Affinities: r.Affinities, Whitelists: r.Whitelists,
	})
	return slices.Contains(preferred, at), err
}

// DataElsewhere returns a clause that says which volume needs another engine than r.Home, or "" if none does.
func (c *Cluster) DataElsewhere(r *Request) (string, error) {
	c.roster.prepare()
	c.scheduling.Lock()
	defer c.scheduling.Unlock()
	for _, name := range r.Volumes {
		one := *r
		one.Volumes, one.Only = []string{name}, nil
		only, reason, err := c.followVolumes(&one)
		switch {
		case err != nil:
			return "", err
		case only == nil || only[r.Home]:
		case reason == "":
			return "volume " + name + " is an older copy on node " + r.Home.Name(), nil
		default:
			return reason, nil
		}
	}
	return "", nil
}
