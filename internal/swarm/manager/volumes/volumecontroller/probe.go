package volumecontroller

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// enginePatience is how long a survey waits for the engine of a node that is not down.
	enginePatience = 10 * time.Second
	// emptyTimeout limits the question whether a volume is empty, and maxQuestions how many are asked at a time.
	emptyTimeout = 10 * time.Second
	maxQuestions = 32
)

// silentNodes has the time since which the engine of a node has not answered, by node ID. It lasts across
// passes.
type silentNodes map[string]time.Time

// probe asks the engines for one pass, each of them at most once for its list of volumes. Those answers are
// newer than the pass's view, so a volume that they lack was not created by a task that has started in it.
type probe struct {
	engines localvolume.Engines
	view    *store.View
	silent  silentNodes

	known map[string]localvolume.Inventory // nil until first use
	fresh map[string]bool                  // whether a node has answered, for the nodes that were asked

	// incomplete is set if a decision waits for an engine, so that another pass is needed.
	incomplete bool
	// waited is the time spent waiting for engines.
	waited time.Duration
}

func newProbe(engines localvolume.Engines, view *store.View, silent silentNodes) *probe {
	return &probe{engines: engines, view: view, silent: silent, fresh: map[string]bool{}}
}

// inventories returns the latest known inventories of the swarm's nodes.
func (p *probe) inventories() map[string]localvolume.Inventory {
	if p.known != nil {
		return p.known
	}
	p.known = map[string]localvolume.Inventory{}
	for id, inventory := range p.engines.Inventories() {
		if p.view.Nodes.Get(id) != nil {
			p.known[id] = inventory
		}
	}
	maps.DeleteFunc(p.silent, func(id string, _ time.Time) bool { return !p.isUp(id) })
	return p.known
}

func (p *probe) isUp(nodeID string) bool { return !tasks.NodeDown(p.view.Nodes.Get(nodeID)) }

// readable reports whether managers may ask a node for its volumes.
func (p *probe) readable(nodeID string) bool {
	_, ok := p.inventories()[nodeID]
	return ok
}

// refresh asks the engines of nodes, unless this pass has asked them before.
func (p *probe) refresh(ctx context.Context, nodes ...string) {
	var ask []string
	for _, id := range nodes {
		if _, asked := p.fresh[id]; !asked {
			p.fresh[id] = false
			if p.inventories()[id].Answers {
				ask = append(ask, id)
			}
		}
	}
	if len(ask) == 0 {
		return
	}
	defer p.countWait(time.Now())
	for id, inventory := range p.engines.Refresh(ctx, ask) {
		p.known[id], p.fresh[id] = inventory, true
	}
}

func (p *probe) countWait(since time.Time) { p.waited += time.Since(since) }

// lacks reports whether a node certainly has no such volume.
func (p *probe) lacks(ctx context.Context, nodeID, name string) bool {
	if !p.inventories()[nodeID].Answers || p.has(nodeID, name) {
		return false
	}
	p.refresh(ctx, nodeID)
	p.incomplete = p.incomplete || !p.fresh[nodeID]
	return p.fresh[nodeID] && !p.has(nodeID, name)
}

// has reports whether a node has a volume, as far as is known.
func (p *probe) has(nodeID, name string) bool {
	_, ok := p.inventories()[nodeID].Volumes[name]
	return ok
}

// isShared reports whether a node is known to have a volume that keeps its data elsewhere.
func (p *probe) isShared(nodeID, name string) bool {
	v, ok := p.inventories()[nodeID].Volumes[name]
	return ok && !v.KeepsData
}

// settled reports whether the engine of each node that is up has answered, or has been silent for
// enginePatience. With refresh, only answers in this pass count.
func (p *probe) settled(ctx context.Context, refresh bool) bool {
	up := slices.DeleteFunc(slices.Sorted(maps.Keys(p.inventories())), func(id string) bool { return !p.isUp(id) })
	if refresh {
		p.refresh(ctx, up...)
	}
	settled := true
	for _, id := range up {
		answered, asked := p.fresh[id]
		if answered || (!asked && p.known[id].Answers) {
			delete(p.silent, id)
			continue
		}
		if p.silent[id].IsZero() {
			p.silent[id] = time.Now()
		}
		settled = settled && time.Since(p.silent[id]) >= enginePatience
	}
	p.incomplete = p.incomplete || !settled
	return settled
}

// withData returns the IDs of the nodes that have files in a local volume, sorted. A node that has the
// volume and does not say whether it is empty counts as having files.
func (p *probe) withData(ctx context.Context, name string) []string {
	var holders []string
	for id, inventory := range p.inventories() {
		if inventory.Volumes[name].KeepsData {
			holders = append(holders, id)
		}
	}
	slices.Sort(holders)
	defer p.countWait(time.Now())
	var asking errgroup.Group
	asking.SetLimit(maxQuestions)
	for i, id := range holders {
		answers := p.known[id].Answers
		asking.Go(func() error {
			if answers && p.isEmpty(ctx, id, name) {
				holders[i] = ""
			}
			return nil
		})
	}
	_ = asking.Wait() // always nil
	return slices.DeleteFunc(holders, func(id string) bool { return id == "" })
}

// isEmpty reports whether a volume is certainly empty.
func (p *probe) isEmpty(ctx context.Context, nodeID, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, emptyTimeout)
	defer cancel()
	empty, err := p.engines.IsEmpty(ctx, nodeID, name)
	return empty && err == nil
}

// noEngines is the Engines of a manager that cannot reach any.
type noEngines struct{}

var errNoEngines = errors.New("this manager has no access to the engines of nodes")

func (noEngines) Inventories() map[string]localvolume.Inventory { return nil }

func (noEngines) Changed() <-chan struct{} { return nil }

func (noEngines) Refresh(context.Context, []string) map[string]localvolume.Inventory { return nil }

func (noEngines) RemovedAt(string, string) time.Time { return time.Time{} }

func (noEngines) IsEmpty(context.Context, string, string) (bool, error) { return false, errNoEngines }

func (noEngines) Usage(context.Context, string, string, int64) (localvolume.Usage, error) {
	return localvolume.Usage{}, errNoEngines
}

func (noEngines) Copy(context.Context, string, string, string, string, func(int64)) error {
	return errNoEngines
}

func (noEngines) Install(context.Context, string, string, string) error { return errNoEngines }

func (noEngines) Discard(context.Context, string, string, string) error { return errNoEngines }
