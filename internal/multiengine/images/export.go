package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images/spool"
)

const (
	// exportRetention is how long a complete export is kept after its last use. In a rolling update,
	// nodes ask for an image one after the other.
	exportRetention = time.Minute
	// maxIdleExports bounds the exports that are kept without a reader. The one unused for longest goes first.
	maxIdleExports = 8
	// exportSpaceFraction limits an export to this fraction of the free disk space: 1/4. The manager's own engine
	// may need twice the image's size to load it.
	exportSpaceFraction = 4
)

// errNotBuffered is returned if the manager's disk cannot take an export.
var errNotBuffered = errors.New("the manager cannot buffer the image")

// exportCache lets one save of an image feed all its loads. Each archive is in a spool, so readers start at any
// time and never wait for each other. The zero value is ready to use.
type exportCache struct {
	mu      sync.Mutex
	byKey   map[exportKey]*export // those that a new reader may join; guarded by mu, as are the fields below
	idle    []*export             // complete and without readers, the one unused for longest first
	stopped bool                  // no export is kept any more
}

// exportKey identifies an archive. It includes the source, so that a bad archive is no obstacle to asking
// another engine.
type exportKey struct {
	from     engine.Address
	imageID  string
	platform string // for which the archive is verified
	omitted  int    // see source
}

// export is one save of an image. Its goroutine ends with the archive, or when the last reader leaves.
type export struct {
	key    exportKey
	cancel context.CancelFunc

	started  chan struct{} // closed when spool or startErr is set
	spool    *spool.Spool
	startErr error
	done     chan struct{} // closed when the goroutine ends

	readers  int         // guarded by exportCache.mu, as are the fields below
	complete bool        // the whole archive is in the spool
	expiry   *time.Timer // set while the export is idle
}

// saveFunc returns a verified archive. Its Read fails with a *sourceError, also when ctx ends.
type saveFunc func(ctx context.Context) (io.ReadCloser, error)

// open returns a reader of an archive from its beginning, and calls save unless the cache has that archive or is
// receiving it. size is the expected number of bytes. Both open and Read may fail with errNotBuffered.
func (c *exportCache) open(ctx context.Context, key exportKey, size int64, save saveFunc) (io.ReadCloser, error) {
	x := c.acquire(ctx, key, size, save)
	var err error
	select {
	case <-x.started:
		err = x.startErr
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		c.release(x)
		return nil, err
	}
	reader := x.spool.Reader(ctx)
	return &archive{reader, sync.OnceFunc(func() {
		_ = reader.Close() // it never fails
		c.release(x)
	})}, nil
}

// has reports whether the cache has the whole of an archive.
func (c *exportCache) has(key exportKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byKey[key] != nil && c.byKey[key].complete
}

// acquire adds a reader to an export, which it starts if there is none.
func (c *exportCache) acquire(ctx context.Context, key exportKey, size int64, save saveFunc) *export {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := c.byKey[key]; x != nil {
		x.readers++
		c.endIdle(x)
		return x
	}
	// The first reader may leave before the others.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	x := &export{key: key, cancel: cancel, started: make(chan struct{}), done: make(chan struct{}), readers: 1}
	if c.byKey == nil {
		c.byKey = map[exportKey]*export{}
	}
	c.byKey[key] = x
	go c.receive(ctx, x, size, save)
	return x
}

// receive copies an archive to the spool of its export. It records the result before a reader can see it, so
// that a reader that tries again gets a new save.
func (c *exportCache) receive(ctx context.Context, x *export, size int64, save saveFunc) {
	defer close(x.done)
	var saved io.ReadCloser
	x.spool, x.startErr = newExportSpool(size)
	if x.startErr == nil {
		saved, x.startErr = save(ctx)
	}
	if x.startErr != nil {
		c.finish(x, x.startErr)
		close(x.started)
		return
	}
	defer saved.Close()
	close(x.started)
	_, err := io.Copy(x.spool, saved)
	if _, ofSource := errors.AsType[*sourceError](err); err != nil && !ofSource {
		err = fmt.Errorf("%w: %w", errNotBuffered, err)
	}
	c.finish(x, err)
	x.spool.Finish(err)
}

// newExportSpool returns a spool for an archive of about this size. The size may be a worker's claim, so the
// spool enforces the limit, too.
func newExportSpool(size int64) (*spool.Spool, error) {
	s, err := spool.New(spool.Dir())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotBuffered, err)
	}
	free, err := s.FreeSpace()
	s.Limit = free / exportSpaceFraction
	if err == nil && size >= s.Limit {
		err = fmt.Errorf("it has %d MB, and only %d MB are free in %s", size>>20, free>>20, spool.Dir())
	}
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("%w: %w", errNotBuffered, err)
	}
	return s, nil
}

// finish records the result of a save.
func (c *exportCache) finish(x *export, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.complete = err == nil
	if err != nil {
		c.remove(x)
	}
}

// release removes a reader. After the last one, the export is kept if it is complete, and else canceled.
func (c *exportCache) release(x *export) {
	c.mu.Lock()
	var unwanted *export
	x.readers--
	switch {
	case x.readers > 0:
	case !x.complete || c.stopped:
		unwanted = x
	default:
		x.expiry = time.AfterFunc(exportRetention, func() { c.expire(x) })
		c.idle = append(c.idle, x)
		if len(c.idle) > maxIdleExports {
			unwanted = c.idle[0]
		}
	}
	if unwanted != nil {
		c.remove(unwanted)
	}
	c.mu.Unlock()
	if unwanted != nil {
		unwanted.close()
	}
}

// expire closes an export if it is idle.
func (c *exportCache) expire(x *export) {
	c.mu.Lock()
	idle := x.expiry != nil
	if idle {
		c.remove(x)
	}
	c.mu.Unlock()
	if idle {
		x.close()
	}
}

// stop closes the idle exports. The others are closed by their last readers.
func (c *exportCache) stop() {
	c.mu.Lock()
	c.stopped = true
	idle := slices.Clone(c.idle)
	c.mu.Unlock()
	for _, x := range idle {
		c.expire(x)
	}
}

// remove keeps new readers from an export. The caller holds mu.
func (c *exportCache) remove(x *export) {
	c.endIdle(x)
	if c.byKey[x.key] == x {
		delete(c.byKey, x.key)
	}
}

// endIdle takes an export off the list of idle ones, if it is there. The caller holds mu.
func (c *exportCache) endIdle(x *export) {
	if x.expiry != nil {
		x.expiry.Stop()
		x.expiry = nil
		c.idle = slices.DeleteFunc(c.idle, func(other *export) bool { return other == x })
	}
}

// close ends the save and releases the disk space.
func (x *export) close() {
	x.cancel()
	<-x.done
	if x.spool != nil {
		x.spool.Close()
	}
}
