package placement

import "slices"

// portFilter selects nodes on which all requested host ports are free. Containers that publish
// ports conflict with others that publish ports, and containers on the host network with others
// on the host network.
//
// Engines allocate ports when a container starts. So with [Request.PortsLater], free ports are
// only a preference: see [query.relaxPorts].
//
// The ports of one request must not conflict with each other, either. For port ranges, the
// filter allocates the lowest free port, starting with the range that ends first: see
// compareRanges.
type portFilter struct{}

func (portFilter) name() string { return "port" }

func (portFilter) admits(n *Node, q *query) bool {
	if len(q.fixed) == 0 && len(q.ranges) == 0 {
		return true
	}
	if q.conflict != nil {
		return false
	}
	if len(q.ranges) > 0 {
		return unavailable(n, q) == nil
	}
	// Single ports only, on both sides, is nearly always the case: then nothing
	// has to be assigned, and each port on the node is looked up among those
	// wanted.
	for w := range n.portHolders {
		if !q.portsConflict(n, w) {
			continue
		}
		for i := range w.Ports {
			switch p := &w.Ports[i]; {
			case p.any():
			case !p.fixed():
				return unavailable(n, q) == nil
			case q.wanted.conflict(p.claim(p.First)):
				return false
			}
		}
	}
	return true
}

// unavailable returns the first requested port that is not free on n, or nil.
func unavailable(n *Node, q *query) *Port {
	q.reserve(n)
	for i := range q.fixed {
		if q.taken.conflict(q.wanted[i]) {
			return &q.fixed[i]
		}
	}
	if len(q.ranges) == 0 {
		return nil
	}
	q.taken = append(q.taken, q.wanted...)
	slices.SortFunc(q.taken, compareClaims)
	for i := range q.ranges {
		var ok bool
		if q.taken, ok = q.taken.take(&q.ranges[i], true); !ok {
			return &q.ranges[i]
		}
	}
	return nil
}

// reserve sets q.taken to the ports in use on n. For a requested range without an allocated port
// it assumes the port that the engine will choose: the lowest free one.
func (q *query) reserve(n *Node) {
	q.taken, q.pending = q.taken[:0], q.pending[:0]
	for w := range n.portHolders {
		if !q.portsConflict(n, w) {
			continue
		}
		for i := range w.Ports {
			switch p := &w.Ports[i]; {
			case p.any():
			case p.fixed():
				q.taken = append(q.taken, p.claim(p.First))
			case !w.wasGiven(p):
				q.pending = append(q.pending, *p)
			}
		}
	}
	slices.SortFunc(q.taken, compareClaims)
	slices.SortFunc(q.pending, compareRanges)
	for i := range q.pending {
		q.taken, _ = q.taken.take(&q.pending[i], false)
	}
}

// wasGiven reports whether the container already has a port from the range p.
func (w *Workload) wasGiven(p *Port) bool {
	for i := range w.Ports {
		given := &w.Ports[i]
		if given.fixed() && p.First <= given.First && given.First <= p.last() && given.claim(0).conflicts(p.claim(0)) {
			return true
		}
	}
	return false
}

func (portFilter) conditions(q *query) []string {
	var entries []string
	for _, p := range q.Ports {
		if p.any() {
			continue
		}
		entry, mode := p.numbers(), " (Bridge mode)"
		if q.HostNetwork {
			mode = " (Host mode)"
		}
		// Standalone Swarm printed the protocol only in host mode. In bridge mode tcp is still
		// omitted, because scripts may parse this line.
		if protocol := p.protocol(); q.HostNetwork || protocol != "tcp" {
			entry += "/" + protocol
		}
		entries = append(entries, "port "+entry+mode)
	}
	return entries
}

func (portFilter) reason(n *Node, q *query) string {
	if q.conflict != nil {
		return "port " + truncate(q.conflict.String()) + " is asked for more than once"
	}
	p := unavailable(n, q)
	if p.fixed() {
		return "port " + truncate(p.String()) + " is in use"
	}
	return "no port of " + truncate(p.String()) + " is free"
}
