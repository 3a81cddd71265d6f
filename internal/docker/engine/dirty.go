package engine

import (
	"sync"

	"github.com/skep/skep/internal/lib/wake"
)

// dirtySet contains the parts of an inventory that need a refresh.
type dirtySet struct {
	allContainers bool
	containers    map[string]uint64 // id → sequence number when it was marked
	images        bool
	networks      bool
	volumes       bool
	identity      bool
}

// inventory marks everything except the identity.
func (d *dirtySet) inventory() {
	d.allContainers, d.images, d.networks, d.volumes = true, true, true, true
}

func (d *dirtySet) container(id string, seq uint64) {
	if d.containers == nil {
		d.containers = make(map[string]uint64)
	}
	d.containers[id] = max(d.containers[id], seq)
}

func (d *dirtySet) isEmpty() bool { return !d.hasContainers() && !d.hasRest() }

func (d *dirtySet) hasContainers() bool { return d.allContainers || len(d.containers) > 0 }

func (d *dirtySet) hasRest() bool { return d.images || d.networks || d.volumes || d.identity }

// add merges o into d.
func (d *dirtySet) add(o dirtySet) {
	d.allContainers = d.allContainers || o.allContainers
	d.images = d.images || o.images
	d.networks = d.networks || o.networks
	d.volumes = d.volumes || o.volumes
	d.identity = d.identity || o.identity
	for id, seq := range o.containers {
		d.container(id, seq)
	}
}

// share selects the marks that one refresher handles. Containers have their own refresher,
// because they change all the time, and other requests may hang: listing volumes does when a
// volume plugin hangs.
type share int

const (
	containersShare share = iota
	restShare
	shares
)

// take removes and returns the marks of a share.
func (d *dirtySet) take(s share) (taken dirtySet) {
	if s == containersShare {
		taken.allContainers, taken.containers = d.allContainers, d.containers
		d.allContainers, d.containers = false, nil
		return taken
	}
	taken = *d
	taken.allContainers, taken.containers = false, nil
	*d = dirtySet{allContainers: d.allContainers, containers: d.containers}
	return taken
}

// dirtyQueue collects marks until a refresher takes all marks of its share at once. So a burst
// of events causes a single refresh, and the size of the queue is limited by the size of the
// inventory.
type dirtyQueue struct {
	mu    sync.Mutex
	set   dirtySet // guarded by mu
	ready [shares]wake.Job
}

func (q *dirtyQueue) mark(change func(*dirtySet)) {
	q.mu.Lock()
	change(&q.set)
	containers, rest := q.set.hasContainers(), q.set.hasRest()
	q.mu.Unlock()
	if containers {
		q.ready[containersShare].Notify()
	}
	if rest {
		q.ready[restShare].Notify()
	}
}

func (q *dirtyQueue) take(s share) dirtySet {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.set.take(s)
}
