package state

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
)

// failure is an error of a certain kind (an errdefs error), whose text does not include that of
// the kind.
type failure struct {
	kind error
	text string
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.kind }

// Errorf returns an error of a kind, which is an error of package errdefs, with this text only.
func Errorf(kind error, format string, args ...any) error {
	return &failure{kind, fmt.Sprintf(format, args...)}
}

// Invalidf returns an error for an invalid request.
func Invalidf(format string, args ...any) error {
	return Errorf(errdefs.ErrInvalidArgument, format, args...)
}

// Lengths of IDs in hexadecimal digits, short and in full.
const (
	ShortIDLen = 12
	FullIDLen  = 64
)

// Find returns the container that ref refers to: a full ID or its first twelve characters,
// a swarm ID likewise, a name, NODE/name, NODE/ID, a task's name or ID, or a unique ID prefix. These are
// tried in this order, so names take precedence over ID prefixes.
//
// In a swarm, the names of tasks come first and are resolved by the managers' state. If ref is
// an ID on one node and a name on another, it is ambiguous.
func (c *Cluster) Find(ctx context.Context, ref string) (*Container, error) {
	name := PlainName(ref)
	if tasks := c.tasksNamed(name); len(tasks) > 0 {
		return c.theOne(ref, c.containerOfTask(ctx, tasks))
	}
	found := append(c.findInInventories(name), c.askWhereStored(ctx, name)...)
	if len(found) == 0 {
		c.catchUpOn(ctx, name)
		found = c.findInInventories(name)
	}
	if len(found) == 0 {
		found = c.askAll(ctx, name)
	}
	candidates := newIndex()
	for _, candidate := range found {
		candidates.put(candidate)
	}
	return c.theOne(ref, c.findIn(&candidates, name))
}

// Container is like Find, but asks no engine. So it finds no task of a swarm.
func (c *Cluster) Container(ref string) (*Container, error) {
	return c.theOne(ref, c.findInInventories(PlainName(ref)))
}

// theOne returns the only container that was found for ref, or an error.
func (c *Cluster) theOne(ref string, found []*Container) (*Container, error) {
	switch len(found) {
	case 0:
		return nil, Errorf(errdefs.ErrNotFound, "No such container: %s", ref)
	case 1:
		return found[0], nil
	default:
		names := make([]string, len(found))
		for i, f := range found {
			names[i] = f.FullName()
		}
		slices.Sort(names)
		return nil, Errorf(errdefs.ErrInvalidArgument, "container %s is ambiguous, it may be any of: %s; %s",
			ref, strings.Join(names, ", "), c.ambiguityRemedy(found))
	}
}

// ambiguityRemedy tells users how to select one of several containers. A machine that has left the swarm and joined
// again is two nodes with the same names and IDs.
func (c *Cluster) ambiguityRemedy(found []*Container) string {
	for _, f := range found {
		isTwin := func(other *Container) bool { return other.ID == f.ID && other.Engine.Answers() }
		if c.InSwarm() && !f.Engine.Answers() && slices.ContainsFunc(found, isTwin) {
			return fmt.Sprintf("if node %s has left the swarm and joined again, remove its old entry: docker node rm %s",
				f.Engine.Name(), NodeInfoOf(f.Engine).ID)
		}
	}
	return "give its NODE/name or more of its ID"
}

// WithSwarmID returns the containers with this swarm ID, at most maxMatches of them.
func (c *Cluster) WithSwarmID(id string) []*Container {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return withPrefix(c.index.bySwarmID, id+"\x00", maxMatches)
}

// ByIDPrefix returns the only container in the inventories and in tasks whose ID starts with prefix, or nil.
func (c *Cluster) ByIDPrefix(prefix string, tasks ...*Container) *Container {
	c.mu.RLock()
	defer c.mu.RUnlock()
	found := c.index.withIDPrefix(prefix, 2)
	for _, task := range tasks {
		if strings.HasPrefix(task.ID, prefix) {
			found = append(found, task)
		}
	}
	if len(found) == 1 && prefix != "" {
		return found[0]
	}
	return nil
}

// EachContainer calls yield for each container of the inventories, the newest first, until it returns false.
// yield must not call methods of c.
func (c *Cluster) EachContainer(yield func(*Container) bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	c.index.byAge.Scan(yield)
}

// HasUniqueName returns the container with this ID, or nil, and whether it is the only one with
// its name.
func (c *Cluster) HasUniqueName(id string) (found *Container, unique bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	all := c.index.withID(id)
	if len(all) != 1 {
		return nil, true
	}
	return all[0], len(c.index.byName[all[0].Name()]) == 1
}

// maxMatches bounds the candidates that are listed when a reference is ambiguous.
const maxMatches = 5

func (c *Cluster) findInInventories(ref string) []*Container {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Clip(c.findIn(&c.index, ref))
}

func (c *Cluster) findIn(x *index, ref string) []*Container {
	if ref == "" {
		return nil
	}
	if found := c.findExact(x, ref); len(found) > 0 {
		return found
	}
	if found := x.containerByLabels(ref); len(found) > 0 && !c.InSwarm() {
		return found
	}
	found := x.withIDPrefix(ref, maxMatches)
	for _, s := range withPrefix(x.bySwarmID, ref, maxMatches) {
		if !slices.Contains(found, s) {
			found = append(found, s)
		}
	}
	return found
}

// findExact finds containers by ID or swarm ID, in full or short, or by name.
func (c *Cluster) findExact(x *index, ref string) []*Container {
	if len(ref) != FullIDLen && len(ref) != ShortIDLen {
		return c.findByName(x, ref)
	}
	found := x.withIDPrefix(ref, maxMatches)
	for _, next := range [][]*Container{withPrefix(x.bySwarmID, ref, maxMatches), c.findByName(x, ref)} {
		if len(found) == 0 {
			found = next
			continue
		}
		// A node chooses its own IDs and labels, so they take no precedence over other nodes' names.
		for _, other := range next {
			if c.InSwarm() && other.Engine != found[0].Engine && !slices.Contains(found, other) {
				found = append(found, other)
			}
		}
	}
	return found
}

// findByName finds containers by name, alias, NODE/name or NODE/ID.
func (c *Cluster) findByName(x *index, ref string) []*Container {
	found := x.byName[ref]
	if node, name, ok := strings.Cut(ref, "/"); ok {
		for _, candidate := range append(x.withID(name), x.byName[name]...) {
			if IsEngine(candidate.Engine, node) && !slices.Contains(found, candidate) {
				found = append(slices.Clip(found), candidate)
			}
		}
	}
	found = PreferOwn(c, found, func(f *Container) *engine.Engine { return f.Engine })
	return found[:min(len(found), maxMatches)]
}

// IsEngine reports whether ref is the engine's name or ID.
func IsEngine(e *engine.Engine, ref string) bool {
	id, name := e.Node()
	return id != "" && (name == ref || id == ref)
}

// Reachable is like Find, but returns an error if the container's engine does not answer.
func (c *Cluster) Reachable(ctx context.Context, ref string) (*Container, error) {
	found, err := c.Find(ctx, ref)
	if err != nil {
		return nil, err
	}
	if !found.Engine.Answers() {
		return nil, Unreachable(found.Engine, fmt.Sprintf("Container %s running on unhealthy node %s", ref, found.Engine.Name()))
	}
	return found, nil
}

// Unreachable returns an error with the text what, followed by the reason why the engine's last
// probe failed.
func Unreachable(e *engine.Engine, what string) error {
	if err := e.Status().Err; err != nil {
		what += ": " + err.Error()
	}
	return Errorf(errdefs.ErrUnavailable, "%s", what)
}

// Node returns the engine with this name or ID, or an error if it does not answer.
func (c *Cluster) Node(ref string) (*engine.Engine, error) {
	var found []*engine.Engine
	for _, e := range c.Engines() {
		if IsEngine(e, ref) && e.State() != engine.Pending {
			found = append(found, e)
		}
	}
	switch {
	case len(found) == 0:
		return nil, Errorf(errdefs.ErrNotFound, "No such node: %s", ref)
	case len(found) > 1:
		return nil, Errorf(errdefs.ErrInvalidArgument, "node %s is ambiguous: %d engines have this name; give the engine's ID", ref, len(found))
	case !found[0].Answers():
		return nil, Unreachable(found[0], "node "+ref+" does not answer")
	}
	return found[0], nil
}

// isNode reports whether ref is the name or ID of an engine in the cluster.
func (c *Cluster) isNode(ref string) bool {
	return slices.ContainsFunc(c.Engines(), func(e *engine.Engine) bool { return IsEngine(e, ref) })
}

// SplitNode splits NODE/name if NODE is an engine of the cluster. Otherwise node is "" and rest
// is ref.
func (c *Cluster) SplitNode(ref string) (node, rest string) {
	if n, r, ok := strings.Cut(ref, "/"); ok && n != "" && c.isNode(n) {
		return n, r
	}
	return "", ref
}

// NoHealthyNode returns the error of requests for which no engine is reachable.
func NoHealthyNode() error {
	return Errorf(errdefs.ErrUnavailable, "No healthy node available in the cluster")
}

// FullName returns NODE/name, which is unique in the cluster. The name alone may not be.
func FullName(e *engine.Engine, name string) string { return e.Name() + "/" + name }

// SomeOf joins names for an error message, at most maxMatches of them.
func SomeOf(names []string) string {
	more := ""
	if len(names) > maxMatches {
		more = fmt.Sprintf(" and %d more", len(names)-maxMatches)
		names = names[:maxMatches]
	}
	return strings.Join(names, ", ") + more
}

// FullNameFilter returns the name filters that also apply to NODE/name. If lists do not show such names, these are
// only the ones with a slash: name=db must not match everything on a node db1.
func (c *Cluster) FullNameFilter(f apifilter.Args) FullNameFilter {
	var kept apifilter.Args
	for _, name := range f.Get("name") {
		if c.Config.NodeNames || strings.Contains(name, "/") {
			kept = kept.With("name", name)
		}
	}
	return FullNameFilter{kept}
}

// FullNameFilter matches names of the form NODE/name.
type FullNameFilter struct{ names apifilter.Args }

// Matches reports whether one of the filters matches. It is false if there are none.
func (f FullNameFilter) Matches(fullName string) bool {
	return f.names.Contains("name") && f.names.Match("name", fullName)
}

// MatchesNode applies the node filter.
func MatchesNode(f apifilter.Args, e *engine.Engine) bool {
	id, name := e.Node()
	return id != "" && (f.Match("node", name) || f.ExactMatch("node", id))
}
