package engine

import (
	"bufio"
	"bytes"
	"io"
	"sync"

	"github.com/skep/skep/internal/docker/labelset"
)

// Shared holds buffers and values that the engines of a cluster share to save memory. The zero
// value is ready to use.
type Shared struct {
	hosts   hostTable
	labels  labelset.Table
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

// maxHosts is the maximum size of a hostTable. When it is reached, the table is cleared, so that
// unused entries do not accumulate.
const maxHosts = 4096

// hostTable keeps one copy of each HostConfig that has no ports, links, volumes or devices.
type hostTable struct {
	mu    sync.Mutex
	known map[hostKey]*HostConfig // guarded by mu
}

// hostKey has the comparable fields of a HostConfig.
type hostKey struct {
	memory, nanoCPUs, cpuShares              int64
	networkMode, ipcMode, pidMode, isolation string
}

// share returns a copy of h, which other containers may have too.
func (t *hostTable) share(h HostConfig) *HostConfig {
	if len(h.PortBindings)+len(h.VolumesFrom)+len(h.Links)+len(h.Devices)+len(h.DeviceRequests) > 0 {
		return new(h)
	}
	key := hostKey{h.Memory, h.NanoCpus, h.CpuShares, h.NetworkMode, h.IpcMode, h.PidMode, h.Isolation}
	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.known[key]; known != nil {
		return known
	}
	if t.known == nil || len(t.known) >= maxHosts {
		t.known = map[hostKey]*HostConfig{}
	}
	t.known[key] = new(h)
	return t.known[key]
}
