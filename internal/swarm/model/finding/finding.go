// Package finding describes problems that an operator has to know about, each with its cause and a remedy.
// Components keep their current problems in a Set. The package detects nothing itself.
package finding

import (
	"cmp"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Finding is one problem.
type Finding struct {
	Check Check
	// Node is the hostname of the node that has the problem; empty for the whole swarm. In a Set, empty
	// means the Set's own node.
	Node string `json:",omitempty"`
	// Peer is the hostname of the other node, if the problem is between two.
	Peer string `json:",omitempty"`
	// Cause says what is wrong, and Remedy what to do about it. Both are whole sentences.
	Cause, Remedy string
	// Subject names what has the problem, if Check, Node and Peer do not: "service shop_db". Unlike Cause, it stays the
	// same for as long as the problem lasts.
	Subject string `json:",omitempty"`
	// Scope is what must be found well before the problem counts as over; see ScopeOrDefault. Only the doctor sets it.
	Scope Scope `json:"-"`
	// Owners has the stacks and services that the problem concerns, besides the owner of Scope. Each is a result of OfStack
	// or OfService. Only the doctor sets it.
	Owners []string `json:"-"`
	// Since is when the problem began, or else when it was first seen.
	Since time.Time `json:",omitzero"`
	// IsEvent marks something that has happened at Since and needs no repair, such as an automatic failover. It is
	// advice for a day. The swarm sends one message for it, without waiting, and none at its end.
	IsEvent bool `json:",omitempty"`
	// IsReboot marks a fault that looks like an ordinary reboot: a node has announced its shutdown, and no service has
	// stopped for it. It needs a message only if it lasts longer than a reboot does.
	IsReboot bool `json:",omitempty"`
	// DeletesData marks a Remedy that is safe only now. Messages leave it out: by the time that one is read, the same
	// path may have the current data.
	DeletesData bool `json:",omitempty"`
}

// Key identifies a problem from one examination to the next.
func (f Finding) Key() string {
	return strings.Join([]string{string(f.Check), f.Node, f.Peer, f.Subject}, "/")
}

// RemedyLines returns Remedy with each of its sentences and alternatives on a line of its own.
func (f Finding) RemedyLines() []string {
	text := strings.ReplaceAll(f.Remedy, "; or ", "\nOr ")
	text = sentenceEnd.ReplaceAllString(text, ".\n$1")
	return slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return line == "" })
}

var sentenceEnd = regexp.MustCompile(`\. ([A-Z])`)

// ForLater returns the finding for a reader who may see it after the swarm has changed. It has no Remedy that deletes data.
func (f Finding) ForLater() Finding {
	if f.DeletesData {
		f.Remedy = "Run skep doctor for the commands that save and remove it."
	}
	return f
}

// KeepStarts sets Since in the current findings. One that goes on keeps its start, since the record of that may be
// pruned meanwhile. A new one without a start begins now.
func KeepStarts(current, previous []Finding, now time.Time) {
	starts := make(map[string]time.Time, len(previous))
	for _, f := range previous {
		starts[f.Key()] = f.Since
	}
	for i, f := range current {
		current[i].Since = cmp.Or(starts[f.Key()], f.Since, now)
	}
}

// Recent is how long a crash or a kill counts against a service.
const Recent = 10 * time.Minute

// OfService returns the Subject of the findings about a service, and the Owner of its scopes.
func OfService(name string) string { return "service " + name }

// MemoryRemedy returns the remedy for a service that has run out of memory.
func MemoryRemedy(service string) string {
	return "Raise its limit in the Compose file, or with docker service update --limit-memory SIZE " + service + "."
}

// Check is the kind of a finding. Programs and metrics may rely on these values.
type Check string

// The kinds of findings.
const (
	Access      Check = "access"      // a user's grant covers names of another stack
	Address     Check = "address"     // a stored address is not one of the machine's
	Backup      Check = "backup"      // the last backup is old
	Certificate Check = "certificate" // a certificate has expired, or will soon
	Clock       Check = "clock"       // clocks differ
	Container   Check = "container"   // a container is paused, cannot be restarted or moved, or is left over from another swarm
	Disk        Check = "disk"        // a disk is full, or nearly so
	Engine      Check = "engine"      // an engine does not answer, or has joined without its skep
	Firewall    Check = "firewall"    // rules are missing, or block the swarm's traffic
	Flags       Check = "flags"       // managers differ in a flag that must be the same
	Identity    Check = "identity"    // two machines claim to be the same node
	Label       Check = "label"       // a label of skep is misspelled, or has no effect
	Log         Check = "log"         // skep has logged that it cannot do what was asked
	Network     Check = "network"     // the kernel's configuration is wrong, or subnets overlap
	Node        Check = "node"        // a node is down, locked or does not answer
	Notify      Check = "notify"      // a receiver of notifications fails
	Path        Check = "path"        // packets between two nodes are lost
	Port        Check = "port"        // a published port does not lead to its service
	Quorum      Check = "quorum"      // there is no leader, or a manager is missing
	RaftLog     Check = "raft-log"    // a manager's log is damaged, or lacks entries
	Replicas    Check = "replicas"    // a service lacks replicas or keeps failing, or its update or its run has failed
	Snapshot    Check = "snapshot"    // a snapshot was missed, or the repository or restic has a problem
	Version     Check = "version"     // versions differ
	Volume      Check = "volume"      // a service lacks its current data, or may lose data
)

// RejoinCommands is the part of a remedy that lets skep join a swarm in place of its engine.
const RejoinCommands = "docker swarm leave, and then " +
	"docker -H unix:///run/skep.sock swarm join --token TOKEN HOST:2377 (after skep socket on, -H is not needed)"

// Set has the current findings of a node's components. It is safe for concurrent use. The zero value is
// empty, and a nil Set discards all findings.
type Set struct {
	// Log gets each finding when it begins. It may be nil.
	Log *slog.Logger

	mu       sync.Mutex // guards bySource
	bySource map[string][]Finding
}

// Replace makes findings the current ones of a source, which is the name of a component. Without findings, it
// clears the source.
func (s *Set) Replace(source string, findings ...Finding) {
	if s == nil {
		return
	}
	s.mu.Lock()
	if s.bySource == nil {
		s.bySource = make(map[string][]Finding)
	}
	before := s.bySource[source]
	s.bySource[source] = slices.Clone(findings)
	s.mu.Unlock()
	for _, f := range findings {
		if s.Log != nil && !slices.ContainsFunc(before, f.isSameProblem) {
			s.Log.Warn(f.Cause, "check", f.Check, "remedy", f.Remedy)
		}
	}
}

// isSameProblem compares causes up to the first colon. The error that follows may differ at each attempt.
func (f Finding) isSameProblem(other Finding) bool {
	problem, _, _ := strings.Cut(f.Cause, ": ")
	otherProblem, _, _ := strings.Cut(other.Cause, ": ")
	return f.Check == other.Check && f.Node == other.Node && problem == otherProblem
}

// List returns all current findings, in the order of their sources' names.
func (s *Set) List() []Finding {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Finding
	for _, source := range slices.Sorted(maps.Keys(s.bySource)) {
		all = append(all, s.bySource[source]...)
	}
	return all
}
