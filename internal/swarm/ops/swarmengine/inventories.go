package swarmengine

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// inventoryInterval is the minimum time between two updates of the inventories in the background.
const inventoryInterval = 20 * time.Millisecond

// inventories derives the volumes of all nodes from the caches of their engines. It reads only the engines that
// have changed.
type inventories struct {
	engineAt func(address string) *engine.Engine // returns nil if there is none
	pending  wake.Signal
	changed  wake.Broadcast

	// dirtyMu is separate from mu, because engines report changes while they hold their own locks.
	dirtyMu sync.Mutex
	dirty   map[string]bool // addresses of engines; guarded by dirtyMu

	mu      sync.Mutex
	nodeIDs map[string]string                // by the engine's address; guarded by mu, as are all below
	sources map[string]*inventorySource      // by node ID
	byNode  map[string]localvolume.Inventory // replaced, never modified
}

// inventorySource is what a node's inventory was derived from.
type inventorySource struct {
	volumes []*engine.Volume
	// writers and readers are the names of containers, by volume.
	writers, readers map[string][]string
}

func newInventories(engineAt func(address string) *engine.Engine) *inventories {
	return &inventories{engineAt: engineAt, pending: wake.New(), dirty: map[string]bool{}}
}

// run updates the inventories after changes of engines, until ctx is done.
func (in *inventories) run(ctx context.Context) {
	for {
		select {
		case <-in.pending:
		case <-ctx.Done():
			return
		}
		in.Inventories()
		if backoff.Sleep(ctx, inventoryInterval) != nil {
			return
		}
	}
}

// markChanged is called when anything has changed on an engine.
func (in *inventories) markChanged(e *engine.Engine) {
	in.dirtyMu.Lock()
	in.dirty[e.Address().String()] = true
	in.dirtyMu.Unlock()
	in.pending.Notify()
}

func (in *inventories) takeDirty() []string {
	in.dirtyMu.Lock()
	defer in.dirtyMu.Unlock()
	dirty := slices.Collect(maps.Keys(in.dirty))
	clear(in.dirty)
	return dirty
}

// setNodes sets the IDs of the nodes, by the addresses of their engines. It is called before new engines connect.
func (in *inventories) setNodes(nodeIDs map[string]string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if maps.Equal(nodeIDs, in.nodeIDs) {
		return
	}
	byNode := make(map[string]localvolume.Inventory, len(nodeIDs))
	sources := make(map[string]*inventorySource, len(nodeIDs))
	for address, id := range nodeIDs {
		inventory := in.byNode[id]
		inventory.Answers = inventory.Answers && in.nodeIDs[address] == id
		byNode[id], sources[id] = inventory, in.sources[id]
	}
	in.nodeIDs, in.byNode, in.sources = nodeIDs, byNode, sources
	in.changed.Notify()
}

// Changed implements localvolume.Engines.
func (in *inventories) Changed() <-chan struct{} { return in.changed.Next() }

// Inventories implements localvolume.Engines. The result is never older than the engines' caches.
func (in *inventories) Inventories() map[string]localvolume.Inventory {
	in.mu.Lock()
	defer in.mu.Unlock()
	var updated map[string]localvolume.Inventory
	for _, address := range in.takeDirty() {
		id, known := in.nodeIDs[address]
		if !known {
			continue
		}
		now, differs := in.read(id, in.engineAt(address))
		if !differs {
			continue
		}
		if updated == nil {
			updated = maps.Clone(in.byNode)
		}
		updated[id] = now
	}
	if updated != nil {
		in.byNode = updated
		in.changed.Notify()
	}
	return in.byNode
}

// read returns the inventory of a node, and whether it differs from the last one. The caller holds mu.
func (in *inventories) read(id string, e *engine.Engine) (now localvolume.Inventory, differs bool) {
	last := in.byNode[id]
	lastKnown := localvolume.Inventory{Engine: last.Engine, Volumes: last.Volumes}
	if e == nil || !e.Answers() {
		return lastKnown, last.Answers
	}
	identity := e.Identity()
	source := &inventorySource{volumes: e.Volumes()}
	if len(source.volumes) > 0 {
		containers := e.Containers()
		source.writers, source.readers = usersOf(containers, true), usersOf(containers, false)
	}
	if !e.Answers() { // the cache may have been cleared meanwhile
		return lastKnown, last.Answers
	}
	now = localvolume.Inventory{Answers: true, Engine: identity.OwnID, Volumes: last.Volumes}
	differs = !last.Answers || last.Engine != now.Engine
	if source.equal(in.sources[id]) {
		return now, differs
	}
	in.sources[id], now.Volumes = source, source.engineVolumes()
	return now, differs || !maps.EqualFunc(now.Volumes, last.Volumes, equalVolumes)
}

// usersOf returns the sorted names of the running containers that are not tasks, by the volumes and paths that
// they mount writable, or read-only.
func usersOf(containers []*engine.Container, writable bool) map[string][]string {
	users := map[string][]string{}
	for _, c := range containers {
		running := c.State.Running || c.State.Restarting
		if _, isTask := c.Labels[taskfilter.Label]; isTask || !running { // an inventory has tasks that were renamed
			continue
		}
		for _, m := range c.Mounts {
			if m.RW == writable {
				source := cmp.Or(m.Name, path.Clean(m.Source))
				users[source] = append(users[source], c.Name())
			}
		}
	}
	for volume, names := range users {
		slices.Sort(names)
		users[volume] = slices.Compact(names)
	}
	return users
}

func (s *inventorySource) equal(other *inventorySource) bool {
	return other != nil && slices.Equal(s.volumes, other.volumes) &&
		maps.EqualFunc(s.writers, other.writers, slices.Equal) && maps.EqualFunc(s.readers, other.readers, slices.Equal)
}

func (s *inventorySource) engineVolumes() map[string]localvolume.EngineVolume {
	all := make(map[string]localvolume.EngineVolume, len(s.volumes))
	for _, v := range s.volumes {
		keepsData := localvolume.KeepsData(v.Driver, state.VolumeOptions(v))
		var times struct{ CreatedAt string }
		_ = json.Unmarshal(v.Raw, &times) // without it, only a task's start shows that the volume was created again
		all[v.Name] = localvolume.EngineVolume{
			KeepsData: keepsData, CreatedAt: times.CreatedAt, Writers: s.writers[v.Name], Readers: s.readers[v.Name],
		}
	}
	return all
}

func equalVolumes(a, b localvolume.EngineVolume) bool {
	return a.KeepsData == b.KeepsData && a.CreatedAt == b.CreatedAt &&
		slices.Equal(a.Writers, b.Writers) && slices.Equal(a.Readers, b.Readers)
}
