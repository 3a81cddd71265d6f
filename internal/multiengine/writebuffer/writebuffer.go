// Package writebuffer pools the write buffers of long responses, which are streamed rather than
// built in memory.
package writebuffer

import (
	"bufio"
	"io"
	"sync"
)

// bufferSize is the size of a write buffer in bytes. It keeps the number of writes low and bounds
// the memory that a slow client holds.
const bufferSize = 64 << 10

// Pool is a pool of write buffers. The zero value is ready to use.
type Pool struct{ pool sync.Pool }

// Get returns an empty buffer that writes to w.
func (a *Pool) Get(w io.Writer) *bufio.Writer {
	if b, ok := a.pool.Get().(*bufio.Writer); ok {
		b.Reset(w)
		return b
	}
	return bufio.NewWriterSize(w, bufferSize)
}

// Put returns a buffer, which must have been flushed, to the pool.
func (a *Pool) Put(b *bufio.Writer) {
	b.Reset(nil)
	a.pool.Put(b)
}
