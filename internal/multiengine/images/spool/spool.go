// Package spool buffers an image on disk while it is on its way to engines.
package spool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"github.com/skep/skep/internal/lib/wake"
)

// Spool is a temporary file with one writer and many concurrent readers. Each reader starts at
// the beginning and reads at its own speed, so slow readers don't delay others. The file is
// unlinked at once, so nothing is left behind after a crash.
//
// It grows with the data written, but leaves some space free on its file system. The writer
// must call Finish at the end. Close releases the disk space and can be called at any time;
// readers that have not reached the end then fail.
type Spool struct {
	// Limit is the maximum size in bytes; 0 for none. Set it before the first write.
	Limit int64

	file *os.File
	// space returns the free and the total size of the file system in bytes.
	space     func() (free, total int64, err error)
	unchecked int64 // bytes written since the last call of space; used by the writer only

	mu    sync.Mutex
	size  int64          // bytes available to readers; guarded by mu, as are all fields below
	end   error          // error for readers after the last byte; nil while more data may follow
	grown wake.Broadcast // notified at each change
}

// errClosed is returned to readers of a closed spool.
var errClosed = errors.New("the copy was canceled")

// New creates a spool in dir.
func New(dir string) (*Spool, error) {
	f, err := os.CreateTemp(dir, "skep-image-*")
	if err != nil {
		return nil, explain(err)
	}
	if err := os.Remove(f.Name()); err != nil {
		f.Close()
		return nil, explain(err)
	}
	space := func() (free, total int64, err error) { return fileSystemSpace(f) }
	return &Spool{file: f, space: space, unchecked: spaceCheckInterval}, nil
}

// Dir returns the directory for images on their way to the engines. Images may be large,
// and the default directory for temporary files is often in memory.
func Dir() string {
	const roomy = "/var/tmp"
	if os.Getenv("TMPDIR") == "" {
		if info, err := os.Stat(roomy); err == nil && info.IsDir() {
			return roomy
		}
	}
	return os.TempDir()
}

func explain(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("not enough disk space to buffer the image: %w: "+
			"free some space, or start skep with TMPDIR set to a directory with more space", err)
	}
	return fmt.Errorf("buffer the image: %w", err)
}

// Write appends p. It must not be called concurrently.
func (s *Spool) Write(p []byte) (int, error) {
	if err := s.checkSpace(len(p)); err != nil {
		return 0, err
	}
	// Only the writer changes size, so it cannot change in between.
	n, err := s.file.WriteAt(p, s.written())
	s.mu.Lock()
	defer s.mu.Unlock()
	s.size += int64(n)
	s.grown.Notify()
	if err != nil {
		return n, explain(err)
	}
	return n, nil
}

func (s *Spool) written() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size
}

// Finish marks the end of the data. Readers get err after the last byte, or io.EOF if err is
// nil. Only the first call has an effect.
func (s *Spool) Finish(err error) {
	if err == nil {
		err = io.EOF
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end == nil {
		s.end = err
		s.grown.Notify()
	}
}

// Close releases the disk space.
func (s *Spool) Close() {
	s.Finish(errClosed)
	s.file.Close()
}

// Fill copies r to the spool and calls Finish with the error of r or ctx, if any. If r blocks,
// it notices the end of ctx only after the next read.
func (s *Spool) Fill(ctx context.Context, r io.Reader) error {
	_, err := io.Copy(s, readerFunc(func(p []byte) (int, error) {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		n, err := r.Read(p)
		if err != nil && err != io.EOF {
			err = fmt.Errorf("read the archive: %w", err)
		}
		return n, err
	}))
	s.Finish(err)
	return err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// Reader returns a reader that starts at the beginning and blocks until more data is written.
// Reads fail when ctx ends or the spool is closed.
func (s *Spool) Reader(ctx context.Context) io.ReadCloser {
	ctx, cancel := context.WithCancelCause(ctx)
	return &reader{spool: s, ctx: ctx, cancel: cancel}
}

type reader struct {
	spool  *Spool
	ctx    context.Context
	cancel context.CancelCauseFunc
	at     int64
}

func (r *reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for {
		if r.ctx.Err() != nil {
			return 0, context.Cause(r.ctx)
		}
		room, grown, end := r.spool.available(r.at)
		switch {
		case room > 0:
			n, err := r.spool.file.ReadAt(p[:min(int64(len(p)), room)], r.at)
			r.at += int64(n)
			if n > 0 {
				return n, nil
			}
			if errors.Is(err, os.ErrClosed) {
				err = errClosed
			}
			return 0, err
		case end != nil:
			return 0, end
		}
		select {
		case <-grown:
		case <-r.ctx.Done():
		}
	}
}

// available returns the number of bytes that can be read at this offset. If there are none, it
// returns a channel that is closed on the next change, or the final error.
func (s *Spool) available(at int64) (room int64, grown <-chan struct{}, end error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if room = s.size - at; room > 0 || s.end != nil {
		return room, nil, s.end
	}
	return 0, s.grown.Next(), nil
}

// Close ends the reader and unblocks a pending Read.
func (r *reader) Close() error {
	r.cancel(io.ErrClosedPipe)
	return nil
}
