package finding

import "strings"

// This file reads the faults that 0.4.0 has stored.

// ScopeOfKey returns the scope of a fault that skep 0.4.0 has stored, with only its Key.
func ScopeOfKey(key string) Scope {
	parts := strings.SplitN(key, "/", 4)
	if len(parts) < 4 {
		return Scope{Kind: InStore}
	}
	f := Finding{Check: Check(parts[0]), Node: parts[1], Peer: parts[2], Subject: parts[3]}
	presence := strings.TrimPrefix(f.Subject, "shutdown of ")
	switch {
	case f.Check == Node && strings.HasPrefix(presence, OfNode("")):
		return Scope{Kind: InPresence, Owner: presence, Node: f.Node}
	case f.Check == Path:
		return Scope{Kind: InPath, Node: f.Node, Peer: f.Peer, Part: f.Subject}
	case f.Check == Replicas:
		return Scope{Kind: InService, Owner: f.Subject, Node: f.Node}
	case f.Check == Disk && strings.HasPrefix(f.Subject, "/"):
		return Scope{Kind: InDisk, Node: f.Node, Part: f.Subject}
	case f.Check == Volume:
		return scopeOfVolumeSubject(f.Subject)
	case f.Node != "" && f.Subject != "":
		return Scope{Kind: InPosts, Node: f.Node}
	}
	return f.ScopeOrDefault()
}

func scopeOfVolumeSubject(subject string) Scope {
	kinds := map[string]ScopeKind{
		"standby": InStandby, "freeze": InRound, "damaged standby": InRound, "failover": InFailover,
	}
	prefix, owner, _ := strings.Cut(subject, " of ")
	// A subject names a volume also if a service outside of stacks owns it.
	if kind, isKnown := kinds[prefix]; isKnown && !strings.HasPrefix(owner, OfVolume("")) {
		return Scope{Kind: kind, Owner: owner}
	}
	return Scope{Kind: InData}
}
