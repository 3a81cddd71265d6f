package engine

import (
	"bytes"
	"sync"

	"github.com/skep/skep/internal/docker/labelset"
)

// Shared holds buffers and values that the engines of a cluster share to save memory. The zero
// value is ready to use.
type Shared struct {
	hosts  hostTable
	labels labelset.Table
	bodies bufferPool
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
