package volumecontroller_test

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// disk is the engine of one node.
type disk struct {
	engine  string
	silent  bool
	stalls  bool // Install blocks until its caller gives up
	free    int64
	volumes map[string]string // content by name; its length is the volume's size
	shared  map[string]bool
	writers []string
	tokens  map[string]string // by volume; nil on a node that keeps none
	staged  map[string]string // by volume and attempt

	standbys     map[string]map[string]string // contents by ID and volume
	images       []string
	pullTime     time.Duration
	lacksImage   bool
	livePassTime time.Duration
}

func (d *disk) remove(volume string) {
	delete(d.volumes, volume)
	delete(d.tokens, volume)
}

// engines implements localvolume.Engines in memory. The last pass of a copy takes copyTime.
type engines struct {
	mu      sync.Mutex
	disks   map[string]*disk
	changed wake.Broadcast
}

const copyTime = 5 * time.Second

var errSilent = errors.New("the engine does not answer")

func (e *engines) add(node string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.disks[node] = &disk{
		engine: "engine of " + node, free: 1 << 40,
		volumes: map[string]string{}, shared: map[string]bool{},
		tokens: map[string]string{}, staged: map[string]string{}, standbys: map[string]map[string]string{},
	}
}

func (e *engines) change(node string, f func(*disk)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f(e.disks[node])
	e.changed.Notify()
}

// on calls f with the disk of a node that answers.
func (e *engines) on(node string, f func(*disk)) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.disks[node].silent {
		return errSilent
	}
	f(e.disks[node])
	return nil
}

func (e *engines) Inventories() map[string]localvolume.Inventory {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[string]localvolume.Inventory{}
	for node, d := range e.disks {
		volumes := map[string]localvolume.EngineVolume{}
		for name := range d.volumes {
			if !localvolume.IsDirectory(name) {
				volumes[name] = localvolume.EngineVolume{KeepsData: !d.shared[name], Writers: d.writers}
			}
		}
		all[node] = localvolume.Inventory{Answers: !d.silent, Engine: d.engine, Volumes: volumes}
	}
	return all
}

func (e *engines) Changed() <-chan struct{} { return e.changed.Next() }

func (e *engines) Inspect(_ context.Context, node, volume string) (f localvolume.Facts, err error) {
	err = e.on(node, func(d *disk) {
		if _, exists := d.volumes[volume]; !exists {
			return
		}
		if d.tokens != nil && d.tokens[volume] == "" {
			d.tokens[volume] = randomid.New()
		}
		f = localvolume.Facts{
			Exists: true, KeepsData: !d.shared[volume], Token: d.tokens[volume], Writer: cmp.Or(d.writers...),
		}
		f.KeepsData = f.KeepsData && !f.IsFile()
	})
	return f, err
}

func (e *engines) Retire(_ context.Context, node, volume, token string) error {
	return e.on(node, func(d *disk) {
		if d.tokens[volume] == token {
			delete(d.tokens, volume)
		}
	})
}

func (e *engines) IsEmpty(_ context.Context, node, volume string) (empty bool, err error) {
	err = e.on(node, func(d *disk) { empty = d.volumes[volume] == "" })
	return empty, err
}

func (e *engines) Usage(_ context.Context, node, volume string, _ int64) (u localvolume.Usage, err error) {
	err = e.on(node, func(d *disk) {
		content, exists := d.volumes[volume]
		u = localvolume.Usage{Exists: exists, Bytes: int64(len(content)), Free: d.free}
		u.LastChange = 1 + int64(crc32.ChecksumIEEE([]byte(content)))
	})
	return u, err
}

func (e *engines) ProvideImage(ctx context.Context, node string, s *swarmv1.Service) (failure error) {
	var pullTime time.Duration
	err := e.on(node, func(d *disk) {
		pullTime = d.pullTime
		d.images = append(d.images, s.GetSpec().GetTask().GetContainer().GetImage())
		if d.lacksImage {
			failure = errors.New("no such image")
		}
	})
	if err := cmp.Or(err, failure, backoff.Sleep(ctx, pullTime)); err != nil {
		return &localvolume.TargetError{Err: err}
	}
	return nil
}

func (e *engines) Copy(ctx context.Context, volume, from, to string, pass localvolume.Pass, progress func(int64)) error {
	var content string
	var livePassTime time.Duration
	if err := e.on(from, func(d *disk) { content, livePassTime = d.volumes[volume], d.livePassTime }); err != nil {
		return err
	}
	progress(1)
	if err := e.on(to, func(d *disk) { d.staged[volume+pass.Attempt] = content }); err != nil {
		return &localvolume.TargetError{Err: err}
	}
	if pass.Live {
		return backoff.Sleep(ctx, livePassTime)
	}
	return backoff.Sleep(ctx, copyTime)
}

func (e *engines) Install(ctx context.Context, node, volume, attempt string) error {
	var stalls bool
	_ = e.on(node, func(d *disk) { stalls = d.stalls }) // a silent node fails below
	if stalls {
		<-ctx.Done()
		return ctx.Err()
	}
	defer e.changed.Notify()
	return e.on(node, func(d *disk) {
		d.remove(volume)
		d.volumes[volume] = d.staged[volume+attempt]
		delete(d.staged, volume+attempt)
	})
}

func (e *engines) Discard(_ context.Context, node, volume, attempt string) error {
	return e.on(node, func(d *disk) { delete(d.staged, volume+attempt) })
}
