package finding

// Verdict is what an examination has learned about a Scope.
type Verdict int

// The verdicts. Only Well and Removed end a fault.
const (
	Unproven Verdict = iota // it was not examined, or is not well
	Well
	Removed // it no longer exists, or is no longer wanted
)

// Coverage has the positive results of an examination. The absence of a finding proves nothing, because its check may
// have been skipped. So a fault is over only if the Coverage says so, and the zero value ends none.
type Coverage struct {
	Verdicts map[Scope]Verdict
	// Owners and Hostnames list all that the swarm has. They are nil if the examination has not read the store.
	Owners, Hostnames map[string]bool
}

// Record sets the verdict of a scope to Well or Unproven.
func (c *Coverage) Record(scope Scope, isWell bool) {
	if isWell {
		c.Set(scope, Well)
	} else {
		c.Set(scope, Unproven)
	}
}

// Set sets the verdict of a scope.
func (c *Coverage) Set(scope Scope, verdict Verdict) {
	if c.Verdicts == nil {
		c.Verdicts = map[Scope]Verdict{}
	}
	c.Verdicts[scope] = verdict
}

// Verdict returns the verdict of a scope.
func (c Coverage) Verdict(scope Scope) Verdict {
	if lacks(c.Owners, scope.Owner) || lacks(c.Hostnames, scope.Node) || lacks(c.Hostnames, scope.Peer) {
		return Removed
	}
	if verdict, isRecorded := c.Verdicts[scope]; isRecorded {
		return verdict
	}
	switch scope.Kind {
	case InService:
		if c.isWell(Scope{Kind: InPosts, Node: scope.Node}) {
			return c.Verdicts[Scope{Kind: InService, Owner: scope.Owner}]
		}
	case InFailovers:
		return c.Verdicts[Scope{Kind: InFailovers}]
	case InDisk:
		if c.isWell(Scope{Kind: InDiskList, Node: scope.Node}) {
			return Removed
		}
	case InPath:
		hasAll := c.isWell(Scope{Kind: InPathList, Node: scope.Node})
		hasAllToPeer := c.isWell(Scope{Kind: InPathList, Node: scope.Node, Peer: scope.Peer})
		if (hasAll || hasAllToPeer) && c.isWell(CheckScope(Node, scope.Peer)) {
			return Removed
		}
	default:
	}
	return Unproven
}

func (c Coverage) isWell(scope Scope) bool { return c.Verdicts[scope] == Well }

// lacks reports whether a list is known, and does not have a name that is not empty.
func lacks(list map[string]bool, name string) bool { return list != nil && name != "" && !list[name] }
