package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// storage has the disks of all machines, and what the invariants expect to find on them.
type storage struct {
	rules   *invariants
	network *network

	mu      sync.Mutex // guards the fields below, all disks, and the caches of all volumeEngines
	rng     *rand.Rand
	faulty  bool             // requests may be late, and answers may be lost
	disks   map[string]*disk // by node ID, also of removed nodes
	clients []*volumeEngines
	sizes   map[string]int64 // of volumes with data, by name
	writes  int              // so far
	expectations
}

func newStorage(rng *rand.Rand, rules *invariants, network *network) *storage {
	return &storage{
		rules: rules, network: network, rng: rng, faulty: true,
		disks: map[string]*disk{}, sizes: map[string]int64{}, expectations: newExpectations(),
	}
}

// disk has the volumes of a machine. It outlives the machine's membership in the swarm.
type disk struct {
	hostname string
	engine   *engine
	online   bool // the daemon runs
	full     bool
	volumes  map[string]*write // nil for an empty volume
	staged   map[string]*stagedCopy
}

// stagedCopy is a copy of a volume that is not installed yet.
type stagedCopy struct {
	attempt  string
	data     *write
	complete bool
}

// write is the content of a volume: its latest write, which links to the earlier ones. Nil is no data.
type write struct {
	number   int // unique, and rising with time
	by       string
	previous *write
}

// includes reports whether w has all the data of other.
func (w *write) includes(other *write) bool {
	for w != nil && other != nil && w.number > other.number {
		w = w.previous
	}
	return other == nil || w == other
}

func (w *write) includesAny(others []*write) bool { return slices.ContainsFunc(others, w.includes) }

// newerThan reports whether all data of w was written after the write with a number.
func (w *write) newerThan(number int) bool {
	for w != nil && w.number > number {
		w = w.previous
	}
	return w == nil
}

func (w *write) String() string {
	if w == nil {
		return "no data"
	}
	return fmt.Sprintf("write %d of %s", w.number, w.by)
}

// attach gives an engine the disk of a hostname, which a machine keeps when it joins again.
func (s *storage) attach(e *engine, hostname string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := &disk{hostname: hostname, engine: e, volumes: map[string]*write{}, staged: map[string]*stagedCopy{}}
	for _, old := range s.disks {
		if old.hostname == hostname {
			d.volumes, old.volumes, old.hostname = old.volumes, d.volumes, ""
		}
	}
	s.disks[e.node] = d
}

// setOnline is called when the daemon of a node starts or stops. Staged data does not survive that.
func (s *storage) setOnline(node string, online bool) {
	s.mu.Lock()
	s.disks[node].online = online
	clear(s.disks[node].staged)
	s.mu.Unlock()
	s.checkConnections()
}

func (s *storage) setFull(node string, full bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disks[node].full = full
}

func (s *storage) stopFaults() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faulty = false
	for _, d := range s.disks {
		d.full = false
	}
}

// holders returns the IDs of the nodes that have a volume, sorted.
func (s *storage) holders(volume string) (nodes []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, d := range s.disks {
		if d.has(volume) {
			nodes = append(nodes, id)
		}
	}
	slices.Sort(nodes)
	return nodes
}

func (d *disk) has(volume string) bool {
	_, ok := d.volumes[volume]
	return ok
}

// inUse reports whether a running container mounts a volume.
func (d *disk) inUse(volume string) bool {
	return slices.ContainsFunc(d.engine.runs(), func(t *swarmv1.Task) bool {
		return slices.ContainsFunc(mountsOf(t), func(m mount) bool { return m.volume == volume })
	})
}

// mount is a volume of a task. The simulation does not use localvolume.Mount, which is under test.
type mount struct {
	volume          string
	writes, perSlot bool
}

const slotTemplate = "{{.Task.Slot}}"

func mountsOf(t *swarmv1.Task) (all []mount) {
	for _, m := range t.GetSpec().GetContainer().GetMounts() {
		name, perSlot := strings.CutSuffix(m.GetSource(), slotTemplate)
		if perSlot {
			name += strconv.FormatUint(t.GetSlot(), 10)
		}
		all = append(all, mount{volume: name, writes: !m.GetReadonly(), perSlot: perSlot})
	}
	return all
}

// createVolumes creates the volumes of a task's container. Like the real executor, it fails if one of them
// should exist already and does not.
func (s *storage) createVolumes(node string, t *swarmv1.Task) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.disks[node]
	for name := range strings.SplitSeq(extension.NotesOf(t).ExistingVolumes, ",") {
		if name != "" && !d.has(name) {
			return fmt.Errorf("volume %s is missing on this node", name)
		}
	}
	for _, m := range mountsOf(t) {
		if !d.has(m.volume) {
			d.volumes[m.volume] = nil
			s.announce(node)
		}
	}
	return nil
}

// onStart lets a container append to its volumes. One write stands for all that it writes until it ends,
// because a volume cannot be copied or replaced meanwhile.
func (s *storage) onStart(node string, t *swarmv1.Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.assignments[t.GetId()]
	if a == nil || a.started {
		return
	}
	a.started = true
	for _, m := range mountsOf(t) {
		if m.writes {
			s.checkWrite(node, t, m.volume, s.appendTo(node, m.volume, taskName(t)))
		}
	}
}

// appendTo adds a write to a volume. s.mu is held.
func (s *storage) appendTo(node, volume, by string) *write {
	s.writes++
	d := s.disks[node]
	w := &write{number: s.writes, by: by, previous: d.volumes[volume]}
	d.volumes[volume] = w
	s.rules.transcript.logf("%s on %s gets %v, after %v", volume, node, w, w.previous)
	return w
}
