package node

import (
	"errors"
	"net"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager"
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
}

// Local returns the node's current state.
func (n *Node) Local() Local {
	n.mu.Lock()
	m, set, trouble := n.member, n.settings, n.loadErr
	n.mu.Unlock()
	var l Local
	if set != nil {
		l.NodeAddr = set.Local
	}
	switch {
	case m != nil:
		m.describe(&l)
	case errors.Is(trouble, ErrLocked):
		l.State = Locked
	case trouble != nil:
		l.State, l.Error = Failed, trouble.Error()
	default:
		l.State = Inactive
	}
	return l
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
	m := n.member
	n.mu.Unlock()
	if m == nil {
		return from, to
	}
	m.mu.Lock()
	identity := m.identity
	m.mu.Unlock()
	if identity == nil {
		return from, to
	}
	return identity.Validity()
}

func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	return host
}
