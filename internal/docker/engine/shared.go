package engine

import (
	"bufio"
	"bytes"
	"io"
	"sync"
)

// Shared holds buffers and strings that the engines of a cluster share to save memory. The zero
// value is ready to use.
type Shared struct {
	words   interner
	bodies  bufferPool
	readers pingReaders
}

// bufferPool is a pool of buffers for responses that are decoded and not kept.
type bufferPool struct{ pool sync.Pool }

// maxKeptBody is the maximum size of buffers returned to the pool, because few responses are
// longer.
const maxKeptBody = 1 << 20

func (b *bufferPool) get() *bytes.Buffer {
	if buf, ok := b.pool.Get().(*bytes.Buffer); ok {
		return buf
	}
	return new(bytes.Buffer)
}

func (b *bufferPool) put(buf *bytes.Buffer) {
	if buf.Cap() > maxKeptBody {
		return
	}
	buf.Reset()
	b.pool.Put(buf)
}

// pingReaders is a pool of readers for pings. A reader is in use only while waiting for a
// response.
type pingReaders struct{ pool sync.Pool }

func (r *pingReaders) get(from io.Reader) *bufio.Reader {
	if b, ok := r.pool.Get().(*bufio.Reader); ok {
		b.Reset(from)
		return b
	}
	return bufio.NewReaderSize(from, 1<<10)
}

func (r *pingReaders) put(b *bufio.Reader) {
	b.Reset(nil)
	r.pool.Put(b)
}

// maxWords is the maximum number of interned strings. When it is reached, the table is cleared,
// so that unique strings do not accumulate.
const maxWords = 16 << 10

// interner interns strings that many containers have in common: image names, label keys, network
// IDs.
type interner struct {
	mu    sync.Mutex
	known map[string]string // guarded by mu
}

// intern returns the interned copy of s.
func (w *interner) intern(s string) string {
	if s == "" {
		return s
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if known, ok := w.known[s]; ok {
		return known
	}
	if w.known == nil || len(w.known) >= maxWords {
		w.known = make(map[string]string)
	}
	w.known[s] = s
	return s
}

// share replaces the strings of c by interned copies.
func (w *interner) share(c *Container) {
	each := func(strings ...*string) {
		for _, s := range strings {
			*s = w.intern(*s)
		}
	}
	each(&c.Image, &c.ImageID, &c.State.Status, &c.State.Health.Status,
		&c.Host.NetworkMode, &c.Host.IpcMode, &c.Host.PidMode, &c.Host.Isolation)
	for i := range c.Ports {
		each(&c.Ports[i].IP, &c.Ports[i].Type)
	}
	for i := range c.Mounts {
		each(&c.Mounts[i].Type)
	}
	for i := range c.Networks {
		each(&c.Networks[i].Name, &c.Networks[i].NetworkID)
	}
	for i := range c.Exposed {
		each(&c.Exposed[i])
	}
	if len(c.Labels) == 0 {
		return
	}
	labels := make(map[string]string, len(c.Labels))
	for key, value := range c.Labels {
		labels[w.intern(key)] = w.intern(value)
	}
	c.Labels = labels
}
