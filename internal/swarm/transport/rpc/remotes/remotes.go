package remotes

import (
	"cmp"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
)

// ErrNone is returned if no manager is known or all are excluded.
var ErrNone = errors.New("no manager of the swarm is known")

const (
	// After a failure, a manager's weight is divided by failurePenalty, but stays at least
	// minWeight, so that it is tried again after it has recovered.
	failurePenalty = 8
	minWeight      = 1.0 / 512
	// preferFor is how long a manager stays the preferred one.
	preferFor = 10 * time.Second
)

// Remotes is the set of known managers. It is safe for concurrent use.
type Remotes struct {
	mu      sync.Mutex // guards the fields below
	known   map[string]*remote
	changed wake.Broadcast // notified when the set changes
}

type remote struct {
	peer   *swarmv1.Peer
	weight float64 // relative probability of selection, in (0, 1]
	// The preference is part of the entry, so that it ends when the node stops being a manager.
	preferredUntil time.Time
}

// New returns a set with the given managers. Peers that a user has configured have an address but no
// node ID.
func New(peers ...*swarmv1.Peer) *Remotes {
	r := &Remotes{known: map[string]*remote{}}
	r.Set(peers)
	return r
}

// Set replaces the managers by a list that a manager has sent. Those that stay keep their weight. An
// empty list is ignored: without any known manager a node could never reconnect to its swarm.
func (r *Remotes) Set(peers []*swarmv1.Peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := map[string]*remote{}
	for _, p := range peers {
		if p.GetAddr() == "" {
			continue
		}
		now := &remote{peer: p, weight: 1}
		if was := r.known[key(p)]; was != nil && was.peer.GetAddr() == p.GetAddr() {
			now = was
		}
		known[key(p)] = now
	}
	if len(known) == 0 || maps.EqualFunc(known, r.known, func(a, b *remote) bool { return a == b }) {
		return
	}
	r.known = known
	r.changed.Notify()
}

// Observe adjusts a manager's weight after a call. A failure also ends its preference. Unknown managers are ignored.
func (r *Remotes) Observe(peer *swarmv1.Peer, good bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.known[key(peer)]
	switch {
	case known == nil || known.peer.GetAddr() != peer.GetAddr():
	case good:
		known.weight = 1
	default:
		known.weight = max(known.weight/failurePenalty, minWeight)
		known.preferredUntil = time.Time{}
	}
}

// Prefer makes a manager the only preferred one for a while. With nil or an unknown manager, none is preferred.
func (r *Remotes) Prefer(peer *swarmv1.Peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, known := range r.known {
		known.preferredUntil = time.Time{}
	}
	if known := r.known[key(peer)]; known != nil {
		known.preferredUntil = time.Now().Add(preferFor)
	}
}

// Preferred returns the preferred manager, or nil.
func (r *Remotes) Preferred() *swarmv1.Peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, known := range r.known {
		if time.Now().Before(known.preferredUntil) {
			return known.peer
		}
	}
	return nil
}

// Move replaces the address of a known manager.
func (r *Remotes) Move(peer *swarmv1.Peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known[key(peer)] != nil {
		r.known[key(peer)] = &remote{peer: peer, weight: 1}
		r.changed.Notify()
	}
}

// Remove removes a manager.
func (r *Remotes) Remove(peer *swarmv1.Peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.known[key(peer)]; ok {
		delete(r.known, key(peer))
		r.changed.Notify()
	}
}

// Select returns a random manager, preferring those that respond reliably. exclude has node IDs or
// addresses.
func (r *Remotes) Select(exclude ...string) (*swarmv1.Peer, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var candidates []*remote
	sum := 0.0
	for _, known := range r.known {
		if !slices.Contains(exclude, known.peer.GetAddr()) && !slices.Contains(exclude, key(known.peer)) {
			candidates = append(candidates, known)
			sum += known.weight
		}
	}
	if len(candidates) == 0 {
		return nil, ErrNone
	}
	at := rand.Float64() * sum
	for _, c := range candidates[1:] {
		if at -= c.weight; at < 0 {
			return c.peer, nil
		}
	}
	return candidates[0].peer, nil
}

// List returns the known managers, sorted by node ID.
func (r *Remotes) List() []*swarmv1.Peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	peers := make([]*swarmv1.Peer, 0, len(r.known))
	for _, known := range r.known {
		peers = append(peers, known.peer)
	}
	slices.SortFunc(peers, func(a, b *swarmv1.Peer) int { return cmp.Compare(key(a), key(b)) })
	return peers
}

// Changed returns a channel that is closed when the result of List changes.
func (r *Remotes) Changed() <-chan struct{} { return r.changed.Next() }

func key(p *swarmv1.Peer) string {
	return cmp.Or(p.GetNodeId(), p.GetAddr())
}
