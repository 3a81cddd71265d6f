package placement

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// Request describes a container to be placed. [Policy.Best] does not modify it.
type Request struct {
	Name, SwarmID string // for identification; filters ignore them

	CPU, Memory int64 // to reserve, in nano-CPUs and bytes; 0 or less means no reservation

	HostNetwork bool
	Ports       []Port // host ports to publish; with HostNetwork, the ports it exposes
	// PortsLater allows nodes on which other containers use the requested ports, if there is no
	// other node: first ports of stopped containers, then of created ones, then of running ones.
	// Conflicts with [Node.Others] are never allowed.
	PortsLater bool

	Dependencies            []Dependency
	Affinities, Constraints []Expression
	Whitelists              [][]string // names of allowed nodes; a node must be in every list

	Rand *rand.Rand // used only by the random strategy; nil sorts by name
}

// HasPreferences reports whether the request has soft constraints or affinities.
func (r *Request) HasPreferences() bool {
	soft := func(e Expression) bool { return e.Soft }
	return slices.ContainsFunc(r.Constraints, soft) || slices.ContainsFunc(r.Affinities, soft)
}

// Dependency is a container that must be on the same node.
type Dependency struct {
	Kind string // the option that requires it: --link, --volumes-from, --net
	Ref  string // the value of the option: db:alias, data:ro, container:web
}

// String returns the dependency as written by the user.
func (d Dependency) String() string { return d.Kind + "=" + d.Ref }

// Target returns the name or ID of the container in Ref, without the alias of a link, the mode
// of volumes-from, or the prefix "container:" of a shared namespace (--net, --ipc, --pid).
func (d Dependency) Target() string {
	switch strings.TrimLeft(d.Kind, "-") {
	case "link", "volumes-from":
		name, _, _ := strings.Cut(d.Ref, ":")
		return name
	default:
		return strings.TrimPrefix(d.Ref, "container:")
	}
}

// query is a preprocessed request. It belongs to a single call of Best.
type query struct {
	*Request

	affinities, constraints []Expression // compiled; hard and soft
	seed                    uint64       // drawn from Rand, if there is one

	fixed    []Port // single ports of Ports, sorted by number
	wanted   claims // one claim for each element of fixed
	conflict *Port  // an element of fixed that conflicts with another one
	ranges   []Port // port ranges of Ports, in allocation order

	lastPhase Phase // the last phase in which the ports of containers count as in use; -1 for none

	taken   claims // scratch: ports in use on the current node
	pending []Port // scratch: ranges on the current node without an allocated port
}

func newQuery(req *Request) (*query, error) {
	q := &query{Request: req, lastPhase: Stopped}
	var err error
	if q.affinities, err = prepare(req.Affinities, affinityValue); err != nil {
		return nil, err
	}
	if q.constraints, err = prepare(req.Constraints, constraintValue); err != nil {
		return nil, err
	}
	if req.Rand != nil {
		q.seed = req.Rand.Uint64()
	}
	q.preparePorts()
	return q, nil
}

// relaxPorts relaxes the port filter by one phase: ports of containers in the last phase no
// longer count as in use. It returns false if PortsLater is not set or the filter cannot be
// relaxed any further.
func (q *query) relaxPorts() bool {
	if !q.PortsLater || len(q.fixed)+len(q.ranges) == 0 || q.lastPhase < Running {
		return false
	}
	q.lastPhase--
	return true
}

// portsConflict reports whether the ports of w on n conflict with those of the request.
func (q *query) portsConflict(n *Node, w *Workload) bool {
	return w.HostNetwork == q.HostNetwork && (w.Phase <= q.lastPhase || w == n.Others)
}

// prepare compiles the expressions that are not compiled yet. It usually returns es itself,
// because all of them are.
func prepare(es []Expression, rewrite func(Expression) string) ([]Expression, error) {
	copied := false
	for i, e := range es {
		done, err := e.ready(rewrite(e))
		if err != nil {
			return nil, err
		}
		if done.pattern == e.pattern {
			continue
		}
		if !copied {
			es, copied = slices.Clone(es), true
		}
		es[i] = done
	}
	return es, nil
}

func (q *query) preparePorts() {
	if len(q.Ports) == 0 {
		return
	}
	q.fixed = make([]Port, 0, len(q.Ports))
	for _, p := range q.Ports {
		switch {
		case p.any():
		case p.fixed():
			q.fixed = append(q.fixed, p)
		default:
			q.ranges = append(q.ranges, p)
		}
	}
	slices.SortFunc(q.fixed, compareRanges)
	slices.SortFunc(q.ranges, compareRanges)

	q.wanted = make(claims, len(q.fixed))
	for i := range q.fixed {
		q.wanted[i] = q.fixed[i].claim(q.fixed[i].First)
		q.wanted[i].own = true
		for j := i - 1; q.conflict == nil && j >= 0 && q.wanted[j].port == q.wanted[i].port; j-- {
			if q.wanted[j].conflicts(q.wanted[i]) {
				q.conflict = &q.fixed[i]
			}
		}
	}
}
