package archive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// ErrChanged means that a tree has changed while it was read.
var ErrChanged = errors.New("its files have changed while they were copied")

// IndexName is the file in Sender.Work that describes the receiver's tree. It is replaced, and never modified.
const IndexName = "index"

// timeTick is longer than the resolution of file times. Two writes within it may leave the same change time.
const timeTick = 2 * time.Second

// Sender sends a tree in passes. Each pass is one stream, with the changes since the previous one. After an error, the
// Sender must not be used again.
type Sender struct {
	// Root is the tree, or a regular file. Work is a directory for the Sender alone, in which it leaves Reserve bytes free.
	Root, Work string
	Reserve    int64
	// Receiver is the directory of Extract if that is on this machine, or empty. It gets reflinks of large files.
	Receiver string

	// settled is a time in nanoseconds. If the change time of a file is older, its next write will change that.
	settled int64
}

// Flush writes the tree's dirty pages to disk. The kernel then protects the pages that programs have mapped, and
// updates a file's times at the next write to one of them. On file systems that are not known to do so, each pass reads
// all files.
func (s *Sender) Flush() error {
	began := time.Now()
	root, err := openRoot(s.Root, make([]byte, bufferSize))
	if err != nil {
		return err
	}
	defer root.close()
	var fs unix.Statfs_t
	if err := errors.Join(unix.Syncfs(root.fd), unix.Fstatfs(root.fd, &fs)); err != nil {
		return err
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		s.settled = began.Add(-timeTick).UnixNano()
	}
	return nil
}

// SendLive makes a pass while programs write to the tree, and returns its size in bytes. Its result is not consistent.
func (s *Sender) SendLive(ctx context.Context, w io.Writer) (int64, error) {
	if err := s.Flush(); err != nil {
		return 0, err
	}
	p := s.newPass(w)
	defer p.close()
	p.live = true
	err := s.replaceIndex(func(index *encoder) error {
		p.index = index
		return p.run(ctx)
	})
	if err != nil {
		return 0, err
	}
	return p.out.position(), p.out.finish()
}

// SendLast makes the last pass, and writes nothing to disk. It then checks that no file has changed, and calls confirm.
// If either fails, the stream stays incomplete, so that Extract rejects it.
func (s *Sender) SendLast(ctx context.Context, w io.Writer, confirm func() error) error {
	p := s.newPass(w)
	defer p.close()
	if err := p.run(ctx); err != nil {
		return err
	}
	p.out.flush() // the receiver works meanwhile
	if err := p.checkUnchanged(ctx); err != nil {
		return err
	}
	if err := confirm(); err != nil {
		return err
	}
	return p.out.finish()
}

func (s *Sender) replaceIndex(write func(*encoder) error) error {
	next, err := NewSpool(s.Work, s.Reserve)
	if err != nil {
		return err
	}
	defer next.Discard()
	index := newEncoder(next)
	err = write(index)
	index.flush()
	if err := cmp.Or(err, index.err); err != nil {
		return err
	}
	return os.Rename(next.file.Name(), filepath.Join(s.Work, IndexName))
}

// Pipe extracts the stream that send writes. dir and reserve are as for [Extract].
func Pipe(ctx context.Context, dir string, reserve int64, send func(io.Writer) error) error {
	r, w := io.Pipe()
	var sending sync.WaitGroup
	var sendErr error
	sending.Go(func() {
		sendErr = send(w)
		_ = w.Close() // never fails
	})
	err := Extract(ctx, r, dir, reserve)
	_ = r.Close() // never fails
	sending.Wait()
	return cmp.Or(ignore(sendErr, io.ErrClosedPipe), err)
}

// Clone copies the tree at root, which must not change. dir and reserve are as for [Extract].
func Clone(ctx context.Context, root, dir string, reserve int64) error {
	s := Sender{Root: root, Receiver: dir}
	return Pipe(ctx, dir, reserve, func(w io.Writer) error { return s.SendLast(ctx, w, ctx.Err) })
}
