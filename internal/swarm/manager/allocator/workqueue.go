package allocator

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// workQueue has the IDs of objects to check.
type workQueue struct {
	networks, services, nodes map[string]bool
	ended                     []string // ended attachments to delete
	// Objects whose allocation has failed. They are retried when something was released.
	blocked *workQueue
}

func newWorkQueue() *workQueue {
	empty := func() *workQueue {
		return &workQueue{networks: map[string]bool{}, services: map[string]bool{}, nodes: map[string]bool{}}
	}
	c := empty()
	c.blocked = empty()
	return c
}

// all adds all objects.
func (c *workQueue) all(view *store.View) {
	c.everyNetwork(view)
	c.everyService(view)
	c.everyNode(view)
	for t := range view.Tasks.Unordered() {
		if endedAttachment(t) {
			c.ended = append(c.ended, t.GetId())
		}
	}
}

func (c *workQueue) everyNetwork(view *store.View) {
	for n := range view.Networks.All() {
		c.networks[n.GetId()] = true
	}
}

func (c *workQueue) everyService(view *store.View) {
	for s := range view.Services.All() {
		c.services[s.GetId()] = true
	}
}

func (c *workQueue) everyNode(view *store.View) {
	for n := range view.Nodes.All() {
		c.nodes[n.GetId()] = true
	}
}

// retry moves the blocked objects back to the queue.
func (c *workQueue) retry() {
	maps.Copy(c.networks, c.blocked.networks)
	maps.Copy(c.services, c.blocked.services)
	maps.Copy(c.nodes, c.blocked.nodes)
	clear(c.blocked.networks)
	clear(c.blocked.services)
	clear(c.blocked.nodes)
}

// addIdle adds the nodes with an attachment that has expired.
func (c *workQueue) addIdle(al *allocations, now time.Time) {
	for len(al.idle) > 0 && now.Sub(al.idle[0].since) >= idleTimeout {
		i := al.idle[0]
		al.idle = al.idle[1:]
		if s := al.nodes[i.node][i.network]; s != nil && s.expired(now) {
			c.nodes[i.node] = true
		}
	}
}

// onCommit releases the resources of deleted objects, and adds changed objects to todo.
func (a *Allocator) onCommit(commit *store.Commit, todo *workQueue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	al := a.allocations
	for _, e := range commit.Events {
		gone := e.Action == store.Remove
		if gone {
			delete(al.failures, e.Object.GetId())
		}
		switch o := e.Object.(type) {
		case *swarmv1.Task:
			if (gone || tasks.Ended(o)) && al.leases[o.GetId()] != nil {
				al.release(o.GetId(), a.now())
				todo.retry()
			}
			if (gone || tasks.Ended(o)) && len(o.GetSpec().GetNetworks()) > 0 {
				todo.services[o.GetServiceId()] = true // this may have been its last task in a network
			}
			if !gone && endedAttachment(o) {
				todo.ended = append(todo.ended, o.GetId())
			}
		case *swarmv1.Service:
			for _, v := range o.GetEndpoint().GetVirtualIps() {
				if n := al.networks[v.GetNetworkId()]; n != nil && len(n.skep) > 0 {
					todo.networks[n.id] = true // this may have been the last virtual address in its old part
				}
			}
			if old, _ := e.Old.(*swarmv1.Service); old != nil && !proto.Equal(old.GetEndpoint(), o.GetEndpoint()) {
				todo.retry() // it may have released a port
			}
			if !gone {
				todo.services[o.GetId()] = true
				continue
			}
			al.releaseService(al.serviceOf(o), &service{})
			delete(al.services, o.GetId())
			todo.retry()
		case *swarmv1.Network:
			if !gone {
				todo.networks[o.GetId()] = true
				continue
			}
			if n := al.networks[o.GetId()]; n != nil {
				al.detachNodes(n, todo)
				al.releaseNetwork(n)
				todo.everyService(a.store.View()) // some may have kept an address there for earlier tasks
			}
			todo.retry()
		case *swarmv1.Node:
			if e.Action == store.Create {
				todo.nodes[o.GetId()] = true
			} else if gone {
				al.releaseNode(o.GetId())
				todo.retry()
				todo.everyNetwork(a.store.View()) // it may have been the last engine
			}
		case *swarmv1.Cluster:
			todo.everyNetwork(a.store.View()) // the label LabelTakeover may have changed
		}
	}
}

// detachNodes releases the nodes' attachments to a network.
func (al *allocations) detachNodes(n *network, todo *workQueue) {
	for node, seats := range al.nodes {
		if s := seats[n.id]; s != nil {
			al.detach(node, []*nodeAttachment{s})
			todo.nodes[node] = true
		}
	}
}

// releaseNode releases everything of a deleted node.
func (al *allocations) releaseNode(node string) {
	for _, s := range al.nodes[node] {
		al.detach(node, []*nodeAttachment{s})
	}
}

const (
	// maxObject is the size of an object in bytes that leaves no space for the allocated resources.
	maxObject = store.MaxTransaction - 64<<10

	tooLarge = exhaustedError("its spec is too large for anything to be added")
	skipped  = exhaustedError("a bug in skep has stopped the work on it; see skep doctor")
)

// work allocates resources for everything in todo.
func (a *Allocator) work(ctx context.Context, todo *workQueue) error {
	for todo.dropComplete(a.store.View()); !todo.empty(); {
		err := a.store.UpdateBatch(ctx, func(tx *store.Tx) error {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.allocateBatch(tx, todo, panics.CursorOf(ctx))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *workQueue) empty() bool {
	return len(c.networks)+len(c.services)+len(c.nodes)+len(c.ended) == 0
}

// dropComplete removes the objects that are complete, such as those changed by the allocator's own
// commits.
func (c *workQueue) dropComplete(view *store.View) {
	for id := range c.networks {
		if n := view.Networks.Get(id); n == nil || allocated(n) && nextCarrier(view, n) == "" && !hasMoved(view, n) {
			delete(c.networks, id)
		}
	}
	for id := range c.services {
		if s := view.Services.Get(id); s == nil || complete(view, s) {
			delete(c.services, id)
		}
	}
}

// allocateBatch processes as much as fits into a transaction. Networks come first, because the
// others need them.
func (a *Allocator) allocateBatch(tx *store.Tx, todo *workQueue, cursor *panics.Cursor) error {
	b, now := a.allocationsFor(tx), a.now()
	b.invalidateOnDiscard(tx)
	t := &batch{Allocator: a, tx: tx, cursor: cursor}
	for ; len(todo.ended) > 0 && t.size < store.BatchSize; todo.ended = todo.ended[1:] {
		if gone := tx.Tasks.Get(todo.ended[0]); gone != nil {
			t.size += gone.SizeVT()
			if err := tx.Delete(gone); err != nil {
				return err
			}
		}
	}
	err := allocateEach(t, todo.networks, todo.blocked.networks, tx.Networks.Get, func(n *swarmv1.Network) (*swarmv1.Network, error) {
		if allocated(n) {
			todo.everyService(tx.View) // they need virtual addresses in the new part
			return b.changeCarrier(tx.View, n)
		}
		if n.GetSpec().GetIngress() {
			todo.everyNode(tx.View)
		}
		return b.allocateNetwork(tx.View, n)
	})
	if err != nil || b.stale.Load() { // the rest follows in the next transaction
		return err
	}
	err = allocateEach(t, todo.services, todo.blocked.services, tx.Services.Get, func(s *swarmv1.Service) (*swarmv1.Service, error) {
		if complete(tx.View, s) {
			return nil, nil
		}
		return b.allocateService(tx, s)
	})
	if err != nil {
		return err
	}
	return allocateEach(t, todo.nodes, todo.blocked.nodes, tx.Nodes.Get, func(n *swarmv1.Node) (*swarmv1.Node, error) {
		return b.allocateNode(tx.View, n, now)
	})
}

// batch is one of the allocator's own transactions.
type batch struct {
	*Allocator
	tx     *store.Tx
	size   int
	cursor *panics.Cursor
}

type object interface {
	comparable
	store.Object
	SizeVT() int
}

// allocateEach calls allocate for the open objects, oldest first, until the transaction is full,
// and stores the objects that it returns. If it returns an error, the object becomes blocked.
func allocateEach[T object](t *batch, open, blocked map[string]bool, get func(id string) T, allocate func(T) (T, error)) error {
	var none T
	var objects []T
	for id := range open {
		if o := get(id); o != none {
			objects = append(objects, o)
		} else {
			delete(open, id)
		}
	}
	for _, o := range eldest(slices.Values(objects)) {
		if t.size += o.SizeVT(); t.size > store.BatchSize && t.size > o.SizeVT() {
			return nil
		}
		delete(open, o.GetId())
		var with T
		var err error = tooLarge
		if o.SizeVT() < maxObject {
			err = skipped
			t.cursor.Visit(store.Annotations(o).GetName(), func() { with, err = allocate(o) })
		}
		if t.recordResult(o, err); err != nil {
			blocked[o.GetId()] = true
		}
		if with == none {
			continue
		}
		if err := t.tx.Update(with); err != nil {
			return err
		}
	}
	return nil
}

// recordResult remembers why an allocation has failed, and logs it once.
func (t *batch) recordResult(o store.Object, why error) {
	refused := t.allocations.failures
	was := refused[o.GetId()]
	if why == nil {
		delete(refused, o.GetId())
		return
	}
	refused[o.GetId()] = why
	if was == nil || was.Error() != why.Error() {
		t.log.Error("cannot allocate network resources; retrying when some are released", "name", store.Annotations(o).GetName(), "id", o.GetId(), "err", why)
	}
}
