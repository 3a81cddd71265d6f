package volumecopy

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
)

// stagedLifetime is how long staged data is kept if no manager installs or discards it. It outlasts the longest
// interval of a standby, because the indexes of a standby are staged data too.
const stagedLifetime = 48 * time.Hour

// staging knows which staging directories are needed. All others are garbage, which sweep removes.
type staging struct {
	garbage wake.Signal
	memory  string // Config.RunDir
	// sweeping is held during a sweep.
	sweeping sync.Mutex

	mu      sync.Mutex
	running map[string]*operation  // by volume; guarded by mu, as is staged
	staged  map[string]*stagedData // by volume
	// hasReadLedgers is also guarded by mu.
	hasReadLedgers bool
}

// operation is a change of a volume or its staged data.
type operation struct {
	attempt string
	cancel  func()
	done    chan struct{}
}

// stagedData is a copy of a volume. Only the volume's running operation uses its fields, except the first three.
type stagedData struct {
	dir        string
	expires    time.Time
	isOptional bool // it only saves work, so it is given up when its disk is nearly full
	attempt    string
	labels     map[string]string
	reserve    int64 // the bytes that must stay free on its disk
	complete   bool
	// expendable is localvolume.Pass.Expendable.
	expendable int64
	// ledger is set for the complete data of an import.
	ledger *ledger
	// round is set for the indexes of a standby, if its last round has found the data at rest. staging.mu guards it.
	round *restingRound
}

func newStaging(memory string) *staging {
	return &staging{garbage: wake.New(), memory: memory, running: map[string]*operation{}, staged: map[string]*stagedData{}}
}

// begin waits until op is the only operation on a volume. It cancels the operations before it for which replaces
// returns true: their leader may be gone.
func (s *staging) begin(
	ctx context.Context, volume string, op operation, replaces func(attempt string) bool,
) (end func(), err error) {
	op.done = make(chan struct{})
	for {
		s.mu.Lock()
		other := s.running[volume]
		if other == nil {
			s.running[volume] = &op
		}
		s.mu.Unlock()
		if other == nil {
			return func() { s.end(volume, &op) }, nil
		}
		if other.cancel != nil && replaces(other.attempt) {
			other.cancel()
		}
		select {
		case <-other.done:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// preempt is begin for an operation that ends those before it, and that later ones end through its context.
func (s *staging) preempt(ctx context.Context, volume, attempt string) (_ context.Context, end func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	release, err := s.begin(ctx, volume, operation{attempt: attempt, cancel: cancel}, func(string) bool { return true })
	if err != nil {
		cancel()
	}
	return ctx, func() {
		release()
		cancel()
	}, err
}

// renew returns the directory for a key, which is new if it has none, and lets its lifetime begin again.
func (s *staging) renew(area, key string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.staged[key] = cmp.Or(s.staged[key], &stagedData{dir: filepath.Join(area, randomid.New())})
	s.staged[key].expires = time.Now().Add(stagedLifetime)
	return s.staged[key].dir
}

func (s *staging) end(volume string, op *operation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, volume)
	close(op.done)
}

// create makes an empty directory in area for the data of a volume.
func (s *staging) create(area, volume, attempt string) (*stagedData, error) {
	data := &stagedData{dir: filepath.Join(area, randomid.New()), expires: time.Now().Add(stagedLifetime), attempt: attempt}
	s.mu.Lock()
	s.staged[volume] = data
	s.mu.Unlock()
	return data, os.MkdirAll(data.dir, 0o700)
}

// get returns the staged data of a volume, or nil.
func (s *staging) get(volume string) *stagedData {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.staged[volume]
}

// drop makes the staged data of a volume garbage.
func (s *staging) drop(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.staged, volume)
}

// dropAll has the staged data of all keys with a prefix removed.
func (s *staging) dropAll(prefix string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.staged, func(key string, _ *stagedData) bool { return strings.HasPrefix(key, prefix) })
	s.garbage.Notify()
}

// keep keeps a staging directory under a further key, as optional data, for some time.
func (s *staging) keep(key, dir string, lifetime time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.staged[key] = &stagedData{dir: dir, expires: time.Now().Add(lifetime), isOptional: true}
}

// prolong lets the lifetime of the optional data of all keys with a prefix begin again.
func (s *staging) prolong(prefix string, lifetime time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, data := range s.staged {
		if data.isOptional && strings.HasPrefix(key, prefix) {
			data.expires = time.Now().Add(lifetime)
		}
	}
}

// expire makes garbage of old data, and of optional data on a disk that is nearly full. It reports whether there was any.
func (s *staging) expire() bool {
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.staged))
	s.mu.Unlock()
	lacksRoom := map[*stagedData]bool{}
	for _, data := range all {
		if data.isOptional {
			free, reserve, _ := spaceOf(data.dir) // it may be gone with its volume
			lacksRoom[data] = free <= reserve
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.staged)
	maps.DeleteFunc(s.staged, func(volume string, data *stagedData) bool {
		isInUse := s.running[volume] != nil || strings.HasPrefix(volume, outgoingKey) // an export may take days
		return lacksRoom[data] || (!isInUse && time.Now().After(data.expires))
	})
	return len(s.staged) < before
}

func (s *staging) needs(dir string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, data := range s.staged {
		// That includes its ledger, and the temporary file from which a new ledger is renamed.
		if filepath.Dir(data.dir) == filepath.Dir(dir) && strings.Contains(filepath.Base(dir), filepath.Base(data.dir)) {
			return true
		}
	}
	return false
}

// sweep removes the garbage. When it returns, that room is free.
func (s *staging) sweep(in *storage) error {
	s.sweeping.Lock() // another sweep may have unlinked a file whose blocks are still being freed
	defer s.sweeping.Unlock()
	if err := s.readLedgers(in); err != nil {
		return err
	}
	areas, err := in.stagingAreas()
	if s.memory != "" {
		areas = append(areas, filepath.Join(s.memory, stagingName))
	}
	failures := []error{err}
	for _, area := range areas {
		entries, err := os.ReadDir(area)
		if !errors.Is(err, fs.ErrNotExist) {
			failures = append(failures, err)
		}
		// A ledger goes before its data, so that no restart finds a part of that data.
		for _, entry := range slices.Backward(entries) {
			if dir := filepath.Join(area, entry.Name()); !s.needs(dir) {
				failures = append(failures, removeStaged(dir))
			}
		}
	}
	return errors.Join(failures...)
}
