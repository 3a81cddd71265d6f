package rawstream

import (
	"io"
	"sync"
	"time"
)

const (
	// batchSize is the size of writes in bulk transfers, in bytes. Clients and engines send pieces of
	// 32 KiB, and waking the next process for each costs more than copying and encrypting it.
	batchSize = 128 << 10
	// batchDelay is the longest time for which data is held back.
	batchDelay = time.Millisecond
	// firstReadSize is the size of a read buffer until a read has filled it.
	firstReadSize = 4 << 10
)

// Batched returns a request body that package http sends in large pieces if it arrives fast and has no
// known length, like the archives of docker cp.
func Batched(body io.ReadCloser) io.ReadCloser { return batchedBody{body} }

type batchedBody struct{ io.ReadCloser }

// WriteTo implements io.WriterTo.
func (b batchedBody) WriteTo(to io.Writer) (int64, error) { return copyBatched(to, b.ReadCloser) }

// copyBatched is like io.Copy, but combines pieces that arrive in quick succession. What was read before
// an error is written.
func copyBatched(to io.Writer, from io.Reader) (total int64, err error) {
	out := &batchWriter{to: to}
	defer out.discard() // after a panic of Read, a late write would end the process
	for buf := make([]byte, firstReadSize); ; {
		n, readErr := from.Read(buf)
		total += int64(n)
		err := out.write(buf[:n], readErr != nil)
		switch {
		case err != nil:
			return total, err
		case readErr == io.EOF:
			return total, nil
		case readErr != nil:
			return total, readErr
		case n == len(buf) && n < batchSize:
			buf = make([]byte, 2*n)
		}
	}
}

// batchWriter writes data at once, unless it has just written: a container that logs 100,000 short
// lines in a second must not cause as many packets.
type batchWriter struct {
	mu    sync.Mutex // guards the fields below, and orders the writes
	to    io.Writer
	held  []byte
	last  time.Time   // when the last write ended
	timer *time.Timer // writes held; nil if that is empty
	err   error       // of the first write that failed
}

// write writes or holds p. After an error or a final write, nothing is held or being written.
func (b *batchWriter) write(p []byte, final bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return b.err
	}
	if len(b.held) == 0 && (final || len(p) >= batchSize/2 || time.Since(b.last) >= batchDelay) {
		b.send(p)
		return b.err
	}
	b.held = append(b.held, p...)
	switch {
	case final || len(b.held) >= batchSize:
		b.sendHeld()
	case b.timer == nil && len(b.held) > 0:
		b.timer = time.AfterFunc(batchDelay, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.sendHeld()
		})
	}
	return b.err
}

// discard drops what is held.
func (b *batchWriter) discard() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held = nil
}

func (b *batchWriter) sendHeld() {
	if b.timer != nil {
		b.timer.Stop()
		b.timer = nil
	}
	b.send(b.held)
	b.held = b.held[:0]
}

func (b *batchWriter) send(p []byte) {
	if len(p) > 0 {
		_, b.err = b.to.Write(p)
		b.last = time.Now()
	}
}
