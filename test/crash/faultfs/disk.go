// Package faultfs provides a disk for crash tests: a small in-memory file system, mounted through
// FUSE, so that the code under test uses it like any other.
//
// It distinguishes written and synced data. After a power cut, synced data survives, and each
// unsynced sector or directory change survives at random. It can make any operation fail with any
// error, write only half of the data, and fail to sync like real disks: unsynced data is then lost,
// and the next sync reports success.
//
// It is stricter than ext4 or xfs: a new name is only durable after a sync of its directory.
package faultfs

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
)

const sector = 512

// Disk is the file system. Its methods are safe for concurrent use.
type Disk struct {
	// Path is the mount point until the test ends.
	Path string

	// mu guards the fields below and all nodes.
	mu         sync.Mutex
	random     *rand.Rand
	root       *node
	off        bool
	generation int // number of power cuts; files opened before the last one are unusable
	inode      uint64
	fault      func(Op) Fault
}

// Kind is the kind of an operation.
type Kind string

const (
	Create  Kind = "create" // a file or a directory
	Rename  Kind = "rename"
	Remove  Kind = "remove"
	Write   Kind = "write"
	Resize  Kind = "resize" // truncate, fallocate
	Sync    Kind = "sync"
	SyncDir Kind = "sync folder"
)

// Op is an operation that changes or syncs something.
type Op struct {
	Kind Kind
	Name string // without its directory
}

// Fault is the effect on an operation. The zero value has none.
type Fault struct {
	Errno    syscall.Errno
	Half     bool // for writes: half of the sectors are written before the error
	PowerOff bool // power is cut before the operation
}

// New mounts an empty disk. The seed determines what survives power cuts. Without FUSE the test is
// skipped, or fails with SKEP_TEST_STRICT=1.
func New(t testing.TB, seed uint64) *Disk {
	t.Helper()
	d := &Disk{Path: t.TempDir(), random: rand.New(rand.NewPCG(seed, 1))}
	d.root = d.newNode(true)
	d.mount(t)
	return d
}

// Inject calls fault for each operation from now on; nil ends this. It is called with a lock held
// and must not use the disk.
func (d *Disk) Inject(fault func(Op) Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault = fault
}

// PowerOff cuts the power: all operations fail.
func (d *Disk) PowerOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
}

// Off reports whether the power is off.
func (d *Disk) Off() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.off
}

// PowerOn restores the surviving data and ends fault injection. Files that were open before remain
// unusable. If the power is on, it is cut first.
func (d *Disk) PowerOn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off, d.fault = false, nil
	d.generation++
	survivor := d.survivor(d.root, map[*node]*node{})
	d.root.entries, d.root.synced, d.root.changes = survivor.entries, survivor.synced, nil
	d.root.generation = d.generation
}

// node is a file or a directory.
type node struct {
	fs.Inode
	disk       *Disk
	number     uint64
	generation int

	// Files: current data, synced data, and the sectors that differ.
	data  []byte
	safe  []byte
	dirty map[int]bool

	// Directories: current entries, synced entries, and the changes in between.
	entries map[string]*node // nil for files
	synced  map[string]*node
	changes []change
}

// change adds a node under a name, or removes the name.
type change struct {
	name, old string // old is the previous name, for a rename
	node      *node
}

func (c change) apply(entries map[string]*node) {
	delete(entries, c.old)
	if c.node == nil {
		delete(entries, c.name)
	} else {
		entries[c.name] = c.node
	}
}

func (d *Disk) newNode(folder bool) *node {
	d.inode++
	n := &node{disk: d, number: d.inode, generation: d.generation}
	if folder {
		n.entries, n.synced = map[string]*node{}, map[string]*node{}
	} else {
		n.dirty = map[int]bool{}
	}
	return n
}

// operate returns the fault for an operation. mu must be held.
func (n *node) operate(kind Kind, name string) Fault {
	if errno := n.alive(); errno != 0 {
		return Fault{Errno: errno}
	}
	if n.disk.fault == nil {
		return Fault{}
	}
	fault := n.disk.fault(Op{Kind: kind, Name: name})
	if fault.PowerOff {
		n.disk.off = true
		fault.Errno = syscall.EIO
	}
	return fault
}

func (n *node) alive() syscall.Errno {
	if n.disk.off || n.generation != n.disk.generation {
		return syscall.EIO
	}
	return 0
}

func (n *node) change(c change) {
	c.apply(n.entries)
	n.changes = append(n.changes, c)
}

func (n *node) write(data []byte, at int) {
	if end := at + len(data); end > len(n.data) {
		n.resize(end)
	}
	copy(n.data[at:], data)
	n.touch(at, at+len(data))
}

func (n *node) resize(size int) {
	if size < len(n.data) {
		clear(n.data[size:])
		n.touch(size, len(n.data))
		n.data = n.data[:size]
		return
	}
	n.data = append(n.data, make([]byte, size-len(n.data))...)
}

func (n *node) touch(from, to int) {
	for s := from / sector; s*sector < to; s++ {
		n.dirty[s] = true
	}
}

// sync makes the size and the sectors selected by keep durable.
func (n *node) sync(keep func(sector int) bool, size int) {
	if size > len(n.safe) {
		n.safe = append(n.safe, make([]byte, size-len(n.safe))...)
	}
	n.safe = n.safe[:size]
	for _, s := range slices.Sorted(maps.Keys(n.dirty)) { // sorted, so that a seed is reproducible
		from, to := s*sector, min((s+1)*sector, size)
		if from >= to || !keep(s) {
			continue
		}
		clear(n.safe[from:to])
		if from < len(n.data) {
			copy(n.safe[from:to], n.data[from:])
		}
	}
	clear(n.dirty)
}

// decay decides at random which unsynced data survives.
func (n *node) decay() {
	random, size := n.disk.random, len(n.data)
	if random.IntN(2) == 0 {
		size = len(n.safe)
	}
	// All, none, each sector independently, or only those before some position.
	limit, chance := len(n.data)/sector+1, 1.0
	switch random.IntN(4) {
	case 1:
		chance = 0
	case 2:
		chance = random.Float64()
	case 3:
		first := limit
		for s := range n.dirty {
			first = min(first, s)
		}
		limit = first + random.IntN(max(1, min(len(n.dirty)+1, limit-first+1)))
	}
	n.sync(func(s int) bool { return s < limit && (chance == 1 || chance > 0 && random.Float64() < chance) }, size)
}

// survivor returns the state of a node after a power cut. A node may have two names.
func (d *Disk) survivor(n *node, done map[*node]*node) *node {
	if s := done[n]; s != nil {
		return s
	}
	s := d.newNode(n.entries != nil)
	done[n] = s
	if n.entries == nil {
		n.decay()
		s.data, s.safe = append([]byte(nil), n.safe...), n.safe
		return s
	}
	for _, c := range n.changes[:d.random.IntN(len(n.changes)+1)] {
		c.apply(n.synced)
	}
	for _, name := range sorted(n.synced) {
		s.synced[name] = d.survivor(n.synced[name], done)
	}
	s.entries = maps.Clone(s.synced)
	return s
}
