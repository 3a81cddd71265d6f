package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// maxExpiredFindings is the most findings of a manager about the certificates of other nodes.
const maxExpiredFindings = 10

// expiredError is ErrExpired with the details of this node's certificate.
type expiredError struct{ finding finding.Finding }

// Error begins like ErrExpired, but leaves out its advice: the last manager to leave would erase the swarm.
func (e expiredError) Error() string {
	return "Swarm certificates have expired. " + e.finding.Cause + " " + e.finding.Remedy
}

func (expiredError) Unwrap() error { return ErrExpired }

// ownExpiry describes this node's expired certificate.
func ownExpiry(identity *ca.Identity) finding.Finding {
	_, until := identity.Validity()
	me := identity.Subject()
	return finding.Finding{
		Check: finding.Certificate,
		Cause: fmt.Sprintf("This node's certificate expired at %s.", until.UTC().Format(time.RFC3339)),
		Remedy: "If this machine's clock is wrong, set it and restart skep. Otherwise: " +
			rejoinRemedy(me.NodeID, me.Role),
	}
}

// rejoinRemedy says how a node with an expired certificate returns to the swarm.
func rejoinRemedy(id string, role swarmv1.NodeRole) string {
	if role != swarmv1.NodeRole_MANAGER {
		return fmt.Sprintf("Run docker swarm leave on the node, docker node rm --force %s on a manager, "+
			"and join again.", id)
	}
	return fmt.Sprintf("If no manager has a leader, first run docker swarm init --force-new-cluster on one of them, "+
		"which renews its certificate; that one must not leave. For any other, run docker node demote %[1]s and "+
		"docker node rm --force %[1]s on a working manager, docker swarm leave --force on the node, and join again.", id)
}

// certificateFindings reports this node's expired certificate and, on a manager, those of nodes that are away.
func (n *Node) certificateFindings() []finding.Finding {
	var all []finding.Finding
	if own, ok := n.ownExpired(); ok {
		all = append(all, own.finding)
	}
	it := n.runningManager()
	if it == nil {
		return all
	}
	managers, own := it.Members(), n.Local().NodeID
	for node := range it.Store().View().Nodes.All() {
		// Without a leader, the stored states of the managers are outdated.
		away := node.GetStatus().GetState() != swarmv1.NodeStatus_READY || managers[node.GetId()] != nil
		if !away || node.GetId() == own {
			continue
		}
		if until, expired := recordExpired(node, n.now()); expired && len(all) < maxExpiredFindings {
			name := cmp.Or(node.GetDescription().GetHostname(), node.GetId()) // an empty one would mean this node
			all = append(all, finding.Finding{
				Check: finding.Certificate, Node: name,
				Cause:  fmt.Sprintf("The certificate of node %s expired at %s.", name, until.UTC().Format(time.RFC3339)),
				Remedy: rejoinRemedy(node.GetId(), node.GetRole()),
			})
		}
	}
	return all
}

// ownExpired returns the error for this node's certificate, if that has expired.
func (n *Node) ownExpired() (expiredError, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if m := n.member; m != nil && m.identity != nil && n.expired(m.identity) {
		return expiredError{ownExpiry(m.identity)}, true
	}
	return errors.AsType[expiredError](n.err)
}

// recordExpired returns the end of the certificate that the managers have on record for a node, and whether
// it has passed.
func recordExpired(node *swarmv1.Node, now time.Time) (until time.Time, expired bool) {
	chain, err := ca.ParseCertificates(node.GetCertificate().GetCertificate())
	if err != nil || len(chain) == 0 {
		return until, false
	}
	return chain[0].NotAfter, now.After(chain[0].NotAfter)
}

// leaderlessByExpiry returns an error if this node's manager has no leader and cannot get one, because its own
// certificate has expired, or those of too many others.
func (n *Node) leaderlessByExpiry() error {
	it := n.runningManager()
	if it == nil {
		return nil
	}
	managers := it.Members()
	if len(managers) < 2 { // a single manager elects itself, and renews its certificate
		return nil
	}
	for _, status := range managers {
		if status.GetLeader() {
			return nil
		}
	}
	if own, ok := n.ownExpired(); ok {
		return own
	}
	var names []string
	for id := range managers {
		node := it.Store().View().Nodes.Get(id)
		if _, expired := recordExpired(node, n.now()); expired {
			names = append(names, node.GetDescription().GetHostname())
		}
	}
	if 2*len(names) < len(managers) {
		return nil
	}
	slices.Sort(names)
	return &dockerError{errdefs.ErrUnavailable, fmt.Sprintf("The swarm does not have a leader, because the certificates "+
		"of these managers have expired: %s. See the warnings of docker info.", strings.Join(names, ", "))}
}
