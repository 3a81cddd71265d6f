package simulation

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	moveLimit = 1 << 30
	diskSize  = 100 << 30
)

// volumeEngines is one manager's access to the disks. It keeps the contract of [localvolume.Engines] and no
// more: its cache lags, and a request takes effect even if its caller has given up.
type volumeEngines struct {
	*storage
	manager string

	// Guarded by the storage's mu.
	cache     map[string]localvolume.Inventory
	connected map[string]bool // as of the last checkConnections
	changed   chan struct{}
}

func (s *storage) newClient(manager string) *volumeEngines {
	e := &volumeEngines{
		storage: s, manager: manager,
		cache: map[string]localvolume.Inventory{}, connected: map[string]bool{}, changed: make(chan struct{}),
	}
	s.clients = append(s.clients, e)
	return e
}

// checkConnections lets the managers notice, after a while, which engines they have lost or regained.
func (s *storage) checkConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node := range s.disks {
		for _, e := range s.clients {
			reaches := e.reaches(node)
			if reaches != e.connected[node] {
				e.connected[node] = reaches
				e.readLater(node)
			}
		}
	}
}

// announce lets the managers notice, after a while, that a node has other volumes. s.mu is held.
func (s *storage) announce(node string) {
	for _, e := range s.clients {
		e.readLater(node)
	}
}

// lag returns a random delay, which is sometimes long. s.mu is held.
func (s *storage) lag() time.Duration {
	most := 50 * time.Millisecond
	if s.faulty && s.rng.IntN(8) == 0 {
		most = 4 * time.Second
	}
	return time.Duration(s.rng.Int64N(int64(most))) + 1
}

// restart forgets all inventories, as after a power cut of the manager.
func (e *volumeEngines) restart() {
	e.mu.Lock()
	clear(e.cache)
	clear(e.connected)
	e.mu.Unlock()
	e.checkConnections()
}

// reaches reports whether a request to a node would be answered now. e.mu is held, also in readLater and read.
func (e *volumeEngines) reaches(node string) bool {
	d := e.disks[node]
	return d != nil && d.online && d.engine.answers() == nil && e.network.mayCall(e.manager, node)
}

func (e *volumeEngines) readLater(node string) {
	time.AfterFunc(e.lag(), func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.read(node)
	})
}

// read updates the cached inventory of a node.
func (e *volumeEngines) read(node string) {
	old := e.cache[node]
	next := old
	next.Answers = e.reaches(node)
	if next.Answers {
		next.Engine, next.Volumes = "engine of "+e.disks[node].hostname, map[string]localvolume.EngineVolume{}
		for name, c := range e.disks[node].volumes {
			if !localvolume.IsDirectory(name) {
				next.Volumes[name] = localvolume.EngineVolume{KeepsData: true, Writers: strings.Fields(c.writer)}
			}
		}
	}
	e.cache[node] = next
	if !reflect.DeepEqual(old, next) {
		close(e.changed)
		e.changed = make(chan struct{})
	}
}

func (e *volumeEngines) Inventories() map[string]localvolume.Inventory {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := make(map[string]localvolume.Inventory, len(e.disks))
	for node := range e.disks {
		all[node] = e.cache[node]
	}
	return all
}

func (e *volumeEngines) Changed() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.changed
}

// call runs effect on the disk of a node, with e.mu held, once the request has arrived after the extra
// time. It does so even if ctx ends meanwhile.
func call[T any](
	ctx context.Context, e *volumeEngines, node string, extra time.Duration, effect func(*disk) (T, error),
) (T, error) {
	var none, result T
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	e.mu.Lock()
	there, back := extra+e.lag(), e.lag()
	e.mu.Unlock()
	answer := make(chan error, 1)
	time.AfterFunc(there, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		err := errNoAnswer(node)
		if e.reaches(node) {
			result, err = effect(e.disks[node])
		}
		time.AfterFunc(back, func() { answer <- err })
	})
	select {
	case err := <-answer:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

func errNoAnswer(node string) error { return fmt.Errorf("node %s does not answer", node) }

func errInUse(node, volume string) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf("a container on %s uses volume %s", node, volume))
}

func (e *volumeEngines) Inspect(ctx context.Context, node, volume string) (localvolume.Facts, error) {
	return call(ctx, e, node, 0, func(d *disk) (localvolume.Facts, error) {
		c, exists := d.volumes[volume]
		if exists && c.token == "" {
			e.tokens++
			c.token = fmt.Sprint("t", e.tokens)
			d.volumes[volume] = c
		}
		return localvolume.Facts{Exists: exists, KeepsData: exists, Token: c.token, Writer: c.writer}, nil
	})
}

func (e *volumeEngines) Retire(ctx context.Context, node, volume, token string) error {
	_, err := call(ctx, e, node, 0, func(d *disk) (any, error) {
		if c, exists := d.volumes[volume]; exists && c.token == token {
			e.rules.transcript.logf("%s retires the token %s of %s on %s", e.manager, token, volume, node)
			c.token = ""
			d.volumes[volume] = c
		}
		return nil, nil
	})
	return err
}

func (e *volumeEngines) IsEmpty(ctx context.Context, node, volume string) (bool, error) {
	return call(ctx, e, node, 0, func(d *disk) (bool, error) { return d.volumes[volume].data == nil, nil })
}

func (e *volumeEngines) Usage(ctx context.Context, node, volume string, _ int64) (localvolume.Usage, error) {
	return call(ctx, e, node, 0, func(d *disk) (localvolume.Usage, error) {
		usage := localvolume.Usage{Exists: d.has(volume), Free: diskSize}
		if localvolume.IsDirectory(volume) {
			usage.Path = volume
			usage.OlderBase = volume
		}
		if usage.Exists {
			usage.LastChange = d.volumes[volume].changed.UnixNano()
		}
		if d.volumes[volume].data != nil {
			usage.Bytes, usage.Files = e.sizes[volume], 1
		}
		if d.full {
			usage.Free = 0
		}
		return usage, nil
	})
}

func (e *volumeEngines) Copy(
	ctx context.Context, volume, from, to string, pass localvolume.Pass, progress func(int64),
) error {
	staged := &stagedCopy{attempt: pass.Attempt}
	checkSource := func() error {
		switch {
		case !e.reaches(from):
			return errNoAnswer(from)
		case !e.disks[from].has(volume):
			return fmt.Errorf("node %s has no volume %s", from, volume)
		case e.disks[from].inUse(volume) && !pass.Live:
			return errInUse(from, volume)
		}
		return nil
	}
	takes, err := call(ctx, e, to, 0, func(d *disk) (time.Duration, error) {
		d.staged[volume], staged.data = staged, e.disks[from].volumes[volume].data
		return 4*e.lag() + time.Duration(e.sizes[volume]/(200<<20))*time.Second, checkSource()
	})
	if err != nil {
		return err
	}
	progress(1)
	_, err = call(ctx, e, to, takes, func(d *disk) (any, error) {
		switch {
		case d.staged[volume] != staged:
			return nil, &localvolume.TargetError{Err: fmt.Errorf("node %s has lost the copy", to)}
		case d.full:
			return nil, &localvolume.TargetError{Err: fmt.Errorf("the disk of node %s is full", to)}
		case e.disks[from].volumes[volume].data != staged.data && !pass.Live:
			return nil, fmt.Errorf("volume %s on %s has changed during the copy", volume, from)
		}
		err := checkSource()
		staged.complete = err == nil && !pass.Live
		return nil, err
	})
	return err
}

func (e *volumeEngines) Install(ctx context.Context, node, volume, attempt string) (older string, err error) {
	_, err = call(ctx, e, node, 0, func(d *disk) (any, error) {
		staged := d.staged[volume]
		switch {
		case staged == nil || staged.attempt != attempt || !staged.complete:
			return nil, fmt.Errorf("node %s has no complete copy of volume %s", node, volume)
		case d.inUse(volume):
			return nil, errInUse(node, volume)
		}
		e.rules.transcript.logf("%s installs %s on %s: %v", e.manager, volume, node, staged.data)
		e.checkInstall(node, volume, staged.data)
		d.volumes[volume] = volumeCopy{data: staged.data, changed: time.Now()}
		delete(d.staged, volume)
		e.announce(node)
		if ctx.Err() != nil {
			e.counts["installs after their caller had given up"]++
		}
		if e.faulty && e.rng.IntN(12) == 0 {
			e.counts["installs with a lost answer"]++
			return nil, errNoAnswer(node)
		}
		return nil, nil
	})
	return "", err
}

// Define is not called, because no simulated service has driver options.
func (e *volumeEngines) Define(context.Context, string, localvolume.Definition) error {
	return errors.ErrUnsupported
}

func (e *volumeEngines) Discard(ctx context.Context, node, volume, attempt string) error {
	_, err := call(ctx, e, node, 0, func(d *disk) (any, error) {
		if staged := d.staged[volume]; staged != nil && staged.attempt == attempt {
			delete(d.staged, volume)
		}
		return nil, nil
	})
	return err
}
