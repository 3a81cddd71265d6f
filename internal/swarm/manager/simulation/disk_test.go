package simulation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// storage has the disks of all machines, and what the invariants expect to find on them.
type storage struct {
	rules   *invariants
	network *network
	site    *site // nil in lives without automatic failovers

	mu             sync.Mutex // guards the fields below, all disks, and the caches of all volumeEngines
	rng            *rand.Rand
	faulty         bool             // requests may be late, and answers may be lost
	refusesImages  bool             // the managers cannot copy an image that is in no registry
	disks          map[string]*disk // by node ID, also of removed nodes
	clients        []*volumeEngines
	sizes          map[string]int64 // of volumes with data, by name
	writes, tokens int              // so far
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
	hostname  string
	successor *disk // has the volumes after the machine has joined again
	engine    *engine
	online    bool // the daemon runs
	full      bool
	volumes   map[string]volumeCopy
	// unmounted has the copies on disks that are not mounted. Their mount points are in volumes.
	unmounted map[string]volumeCopy
	staged    map[string]*stagedCopy
	imports   map[string]*stagedImport // by attempt; they outlast a restart
	standbys  map[string]*standbyCopy  // by ID
	installs  map[string]int           // the highest Standby.Installs, by ID
	// failsRounds is set while no standby gets the data of this disk.
	failsRounds bool
	// isBroken is set while the probes of this disk fail.
	isBroken bool
	// resumed is nil unless the disk with the standbys hangs. It is closed when that ends.
	resumed chan struct{}
	// images has the names of the images that are in no registry.
	images map[string]bool
}

// volumeCopy is a volume on one machine.
type volumeCopy struct {
	data    *write
	token   string
	changed time.Time
	writer  string       // a running container that is no task
	round   *standbyCopy // from which a failover has installed it, or nil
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
	at       time.Time
	previous *write
}

// includes reports whether w has all the data of other.
func (w *write) includes(other *write) bool {
	for w != nil && other != nil && w.number > other.number {
		w = w.previous
	}
	return other == nil || w == other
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
	d := &disk{
		hostname: hostname, engine: e, standbys: map[string]*standbyCopy{}, installs: map[string]int{}, imports: map[string]*stagedImport{},
		volumes: map[string]volumeCopy{}, unmounted: map[string]volumeCopy{}, staged: map[string]*stagedCopy{},
		images: map[string]bool{},
	}
	for _, old := range s.disks {
		if old.hostname == hostname {
			d.volumes, old.volumes, old.successor = old.volumes, d.volumes, d
			d.unmounted, old.unmounted = old.unmounted, d.unmounted
		}
	}
	s.disks[e.node] = d
}

// copyOn returns what the machine of a node has of a volume, even if it has joined again since. s.mu is held.
func (s *storage) copyOn(node, volume string) volumeCopy {
	return cmp.Or(s.disks[node].successor, s.disks[node]).volumes[volume]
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
		d.full, d.failsRounds = false, false
		d.isBroken = false
		d.resume()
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
	return d.volumes[volume].writer != "" || slices.ContainsFunc(d.engine.runs(), func(t *swarmv1.Task) bool {
		return slices.ContainsFunc(mountsOf(t), func(m mount) bool { return m.volume == volume })
	})
}

// mount is a volume of a task. The simulation does not use localvolume.Mount, which is under test.
type mount struct {
	volume          string
	target          string // only of an anonymous volume
	writes, perSlot bool
}

const slotTemplate = "{{.Task.Slot}}"

func mountsOf(t *swarmv1.Task) (all []mount) {
	for _, m := range t.GetSpec().GetContainer().GetMounts() {
		if m.GetSource() == "" {
			name := localvolume.AnonymousName(t, m.GetTarget())
			all = append(all, mount{volume: name, target: m.GetTarget(), writes: true, perSlot: true})
			continue
		}
		name, perSlot := strings.CutSuffix(m.GetSource(), slotTemplate)
		if perSlot {
			name += strconv.FormatUint(t.GetSlot(), 10)
		}
		all = append(all, mount{volume: name, writes: !m.GetReadonly(), perSlot: perSlot})
	}
	return all
}

// createVolumes creates the volumes of a task's container, which needs its image.
func (s *storage) createVolumes(node string, t *swarmv1.Task) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.bringImage(node, imageOf(t.GetSpec())); err != nil {
		return err
	}
	notes := extension.NotesOf(t)
	for _, m := range mountsOf(t) {
		if _, isNamed := notes.Anonymous.Of(m.target); m.target != "" && !isNamed && notes.AwayFromHome {
			return &executor.NewVolumesError{Volumes: map[string]string{m.target: ""}}
		}
	}
	return s.mountVolumes(node, t)
}

// mountVolumes creates the volumes that a task lacks. Like the real executor, it first checks the task's notes.
// s.mu is held.
func (s *storage) mountVolumes(node string, t *swarmv1.Task) error {
	d, notes := s.disks[node], extension.NotesOf(t)
	for _, m := range mountsOf(t) {
		token, _ := notes.Homes.Of(m.volume)
		isMissing := !d.has(m.volume) && slices.Contains(strings.Split(notes.ExistingVolumes, ","), m.volume)
		if isMissing || (token != "" && token != d.volumes[m.volume].token) {
			s.counts[refusedStarts]++
			return extension.VolumeRefusedError(m.volume, "it is missing, or has another token")
		}
	}
	for _, m := range mountsOf(t) {
		if !d.has(m.volume) {
			d.volumes[m.volume] = volumeCopy{changed: time.Now()}
			s.announce(node)
		}
	}
	return nil
}

// onStart lets a container append to its volumes, unless the node refuses them. One write stands for all that it
// writes until it ends, because a volume cannot be copied or replaced meanwhile.
func (s *storage) onStart(node string, t *swarmv1.Task) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.assignments[t.GetId()]
	if a == nil || a.started || s.disks[node].successor != nil {
		return nil
	}
	if err := s.mountVolumes(node, t); err != nil {
		return err
	}
	a.started = true
	s.checkWhole(node, t)
	for _, m := range mountsOf(t) {
		s.checkStart(node, t, m)
		if m.writes {
			s.onWrite(node, t, m.volume, s.appendTo(node, m.volume, taskName(t)))
		}
	}
	return nil
}

// appendTo adds a write to a volume. s.mu is held.
func (s *storage) appendTo(node, volume, by string) *write {
	s.writes++
	c := s.disks[node].volumes[volume]
	c.data, c.changed = &write{number: s.writes, by: by, at: time.Now(), previous: c.data}, time.Now()
	s.disks[node].volumes[volume] = c
	s.rules.transcript.logf("%s on %s gets %v, after %v", volume, node, c.data, c.data.previous)
	return c.data
}

// fill writes to a new volume on a node, like a user before the first service. writer is the name of the user's
// container if that goes on running.
func (s *storage) fill(node, volume, writer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disks[node].volumes[volume] = volumeCopy{writer: writer}
	s.appendTo(node, volume, "a user")
	s.home(volume).findable[node] = true
	s.announce(node)
}

// stopWriters stops all containers that are no tasks.
func (s *storage) stopWriters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, d := range s.disks {
		for name, c := range d.volumes {
			if c.writer != "" {
				c.writer = ""
				d.volumes[name] = c
				s.announce(node)
			}
		}
	}
}
