package node

import (
	"net"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// State is the membership state of a node, with the values of Docker's API.
type State string

// The states of a node.
const (
	Inactive State = "inactive" // not in a swarm
	Pending  State = "pending"  // joining or starting
	Active   State = "active"
	Failed   State = "error" // see Local.Error
	Locked   State = "locked"
)

// Local is what a node knows about itself without asking a manager.
type Local struct {
	State    State
	NodeID   string
	SwarmID  string
	NodeAddr string // IP address without a port
	Error    string
	// Manager reports whether this node's manager serves requests.
	Manager bool
	Remotes []*swarmv1.Peer // the known managers
	// UserListen and UserSocket are those of Config.
	UserListen, UserSocket string
}

// Local returns the node's current state.
func (n *Node) Local() Local {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := Local{UserListen: n.cfg.UserListen, UserSocket: n.cfg.UserSocket}
	var identity *ca.Identity
	if n.settings != nil {
		l.NodeAddr = n.settings.Local
	}
	if m := n.member; m != nil {
		identity, l.Manager = m.identity, m.manager != nil
		if m.remotes != nil {
			l.Remotes = m.remotes.List()
		}
	}
	var subject ca.Subject
	if identity != nil {
		subject = identity.Subject()
	}
	l.NodeID, l.SwarmID = subject.NodeID, subject.ClusterID
	shown, err := n.state.shown(n.err, subject.Role)
	if err == nil && identity != nil && n.expired(identity) {
		err = expiredError{ownExpiry(identity)}
	}
	l.State = shown
	if err != nil {
		l.Error = err.Error()
	}
	return l
}

// shown returns the state and the error that `docker info` shows for a node with this error and role.
func (s state) shown(err error, role swarmv1.NodeRole) (State, error) {
	switch {
	case s == inactive:
		return Inactive, nil
	case s == locked:
		return Locked, nil
	case s == enrolling:
		return Pending, err
	case s == failed:
		return Failed, err
	case err != nil && role == swarmv1.NodeRole_MANAGER:
		return Failed, err // until the manager has restarted; a demoted node does not need it
	case s == active:
		return Active, nil
	}
	return Pending, nil
}

// Counts returns the numbers of objects in the swarm if this node is the leader, and nil otherwise.
func (n *Node) Counts() *manager.Counts {
	it := n.runningManager()
	if it == nil {
		return nil
	}
	return it.Counts()
}

// CertificateValidity returns the validity period of this node's certificate, or zero times if it has
// none.
func (n *Node) CertificateValidity() (from, to time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.member == nil || n.member.identity == nil {
		return from, to
	}
	return n.member.identity.Validity()
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	return host
}
