package finding

// Scope is the part of a swarm that an examination must find well before a fault counts as over. Scopes are stored
// with the announced faults, so the values of their fields must not change.
type Scope struct {
	Kind ScopeKind
	// Owner is a result of OfService, OfStack, OfVolume or OfNode. Node and Peer are hostnames. If one of the three is
	// no longer in the swarm, the scope is removed too.
	Owner, Node, Peer string `json:",omitempty"`
	// Part tells several scopes of one kind apart, such as the disks of a node.
	Part string `json:",omitempty"`
}

// ScopeKind is the kind of a Scope.
type ScopeKind string

// The kinds of scopes. Each comment names the fields that the kind uses.
const (
	InStore     ScopeKind = "store"      // facts in the managers' store, about Node if that is set
	InLeader    ScopeKind = "leader"     // the swarm has a leader
	InManagers  ScopeKind = "managers"   // the reports of all managers, about Node if that is set
	InEngines   ScopeKind = "engines"    // the containers of all nodes
	InPresence  ScopeKind = "presence"   // the node Owner, with the hostname Node, is up
	InCheck     ScopeKind = "check"      // the doctor's Check named Part, on Node
	InPosts     ScopeKind = "posts"      // the findings that the components of Node post
	InDisk      ScopeKind = "disk"       // the disk with the directory Part, on Node
	InPath      ScopeKind = "path"       // the path from Node to the port Part of Peer
	InService   ScopeKind = "service"    // the tasks of the service Owner; with Node, also the posts of that node
	InRestore   ScopeKind = "restore"    // no restore holds a service of Owner
	InData      ScopeKind = "data"       // the homes of the data of Owner, or of all data if Owner is empty
	InStandby   ScopeKind = "standby"    // the standby of Owner is up to date
	InRound     ScopeKind = "round"      // the last round of that standby
	InFailover  ScopeKind = "failover"   // the data of Owner would fail over
	InFailovers ScopeKind = "failovers"  // no failover has an obstacle with the cause Part; without Part, some would work
	InSnapshot  ScopeKind = "snapshot"   // the last snapshot of Owner is complete and in time
	InTest      ScopeKind = "test"       // the last test of a snapshot of Owner
	InSchedule  ScopeKind = "schedule"   // all scheduled snapshots succeed in time
	InUpkeep    ScopeKind = "upkeep"     // the repository of the snapshots has passed its check
	InDiskList  ScopeKind = "disk-list"  // Node has listed all of its disks
	InPathList  ScopeKind = "paths-list" // Node has listed all of its paths, or those to Peer if that is set
)

// OfStack returns the Owner of the scopes of a stack.
func OfStack(name string) string { return "stack " + name }

// OfVolume returns the Owner of the scopes of a volume that no service uses.
func OfVolume(name string) string { return "volume " + name }

// OfNode returns the Owner of the presence of the node with an ID.
func OfNode(id string) string { return "node " + id }

// CheckScope returns the scope of one of the doctor's checks on the node with a hostname.
func CheckScope(check Check, node string) Scope {
	return Scope{Kind: InCheck, Node: node, Part: string(check)}
}

// ScopeOrDefault returns the finding's Scope, or else the one that follows from its Check and Node. If there is no such
// scope, it returns the zero Scope, which no examination finds well.
func (f Finding) ScopeOrDefault() Scope {
	if f.Scope != (Scope{}) {
		return f.Scope
	}
	if f.Node != "" {
		return CheckScope(f.Check, f.Node)
	}
	switch f.Check {
	case Access, Backup, Certificate, Notify, Snapshot:
		return Scope{Kind: InStore}
	case Quorum:
		return Scope{Kind: InLeader}
	case Flags:
		return Scope{Kind: InManagers}
	case Container:
		return Scope{Kind: InEngines}
	default:
		return Scope{}
	}
}
