package archive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/panics"
)

// ErrChanged means that a tree has changed while it was read.
var ErrChanged = errors.New("its files have changed while they were copied")

// IndexName is the file in Sender.Work that describes the receiver's tree. It is replaced, and never modified.
const IndexName = "index"

// snapshotLink is a symbolic link beside the index, to the tree in the snapshot that the index describes.
const snapshotLink = "indexed"

// timeTick is longer than the resolution of file times. Two writes within it may leave the same change time.
const timeTick = 2 * time.Second

// Sender sends a tree in passes. Each pass is one stream, with the changes since the previous one. After an error, the
// Sender must not be used again.
type Sender struct {
	// Root is the tree, or a regular file. Work is a directory for the Sender alone, in which it leaves Reserve bytes free.
	Root, Work string
	Reserve    int64
	// Snapshot is the path of Root in a Btrfs snapshot that was taken after a Flush, or empty. The next pass reads that
	// instead of Root. While the snapshot of the previous pass exists, it reads only the blocks that have changed.
	Snapshot string
	// Digest is that of the latest pass. The caller chooses its Sample.
	Digest Digest

	// receiver is the directory of Extract during a Clone. It gets reflinks of large files.
	receiver string
	// marked is the sum of the versions of all files at the latest Mark.
	marked uint64
	// settled is a time in nanoseconds. If the change time of a file is older, its next write will change that.
	settled int64
	// sent and lastChange are pass.versions and pass.newest of the latest pass.
	sent       uint64
	lastChange int64
}

// Versions returns a number that stands for the versions of all files in the latest pass. If isCertain is set, no file has
// changed since that pass for as long as the function [Versions] returns the same number.
func (s *Sender) Versions() (_ uint64, isCertain bool) {
	return s.sent, s.sent != 0 && s.lastChange < s.settled
}

// Versions returns a number that changes with the identity, the size or the times of any file in a tree.
func Versions(ctx context.Context, tree string) (uint64, error) {
	return sumVersions(ctx, tree, ctx.Err)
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

// IsSettled reports whether any write after the latest Flush would change Size.Versions of a tree with this size.
func (s *Sender) IsSettled(size Size) bool { return size.LastChange < s.settled }

// Cost is what a pass has taken.
type Cost struct {
	// Sent is the size of its stream in bytes.
	Sent int64
	// Reading is its time without the waits for the receiver.
	Reading time.Duration
}

// Send makes a pass after a Flush. Programs may write meanwhile, so its result is consistent only with a Snapshot.
func (s *Sender) Send(ctx context.Context, w io.Writer) (Cost, error) {
	began, receiver := time.Now(), &timedWriter{Writer: w}
	p := s.newPass(receiver)
	p.live = s.Snapshot == ""
	if err := p.runWithIndex(ctx); err != nil {
		return Cost{}, err
	}
	cost := Cost{Sent: p.out.position(), Reading: time.Since(began) - receiver.waited}
	return cost, p.out.finish()
}

type timedWriter struct {
	io.Writer
	waited time.Duration
}

func (w *timedWriter) Write(p []byte) (int, error) {
	defer func(began time.Time) { w.waited += time.Since(began) }(time.Now())
	return w.Writer.Write(p)
}

// Mark is called before the snapshot for SendLast is taken, and notes the versions of the live files. Those in the
// snapshot cannot stand in for them: on a full disk, a write that fails changes the times of its file only in memory.
func (s *Sender) Mark(ctx context.Context) (err error) {
	s.marked, err = sumVersions(ctx, s.Root, ctx.Err)
	return err
}

// SendLast makes the last pass, and writes nothing to disk. It then checks that no file has changed, and calls confirm.
// If either fails, the stream stays incomplete, so that Extract rejects it.
func (s *Sender) SendLast(ctx context.Context, w io.Writer, confirm func() error) error {
	p := s.newPass(w)
	if err := p.run(ctx); err != nil {
		return err
	}
	p.out.flush() // the receiver works meanwhile
	if s.Snapshot != "" {
		p.versions = s.marked
	}
	if err := p.checkUnchanged(ctx); err != nil {
		return err
	}
	if err := confirm(); err != nil {
		return err
	}
	return p.out.finish()
}

// Pipe extracts the stream that send writes. dir and reserve are as for [Extract].
func Pipe(ctx context.Context, dir string, reserve int64, send func(io.Writer) error) error {
	r, w := io.Pipe()
	var sending panics.WaitGroup
	var sendErr error
	sending.Go(func() {
		defer w.Close()
		sendErr = send(w)
	})
	err := Extract(ctx, r, dir, reserve)
	_ = r.Close() // never fails
	sending.Wait()
	return cmp.Or(ignore(sendErr, io.ErrClosedPipe), err)
}

// Clone copies the tree at root, which must not change. dir and reserve are as for [Extract]. After an error, dir is empty.
func Clone(ctx context.Context, root, dir string, reserve int64) error {
	s := Sender{Root: root, receiver: dir}
	err := Pipe(ctx, dir, reserve, func(w io.Writer) error { return s.SendLast(ctx, w, ctx.Err) })
	if err != nil {
		return errors.Join(err, os.RemoveAll(filepath.Join(dir, TreeName)), os.RemoveAll(filepath.Join(dir, linksName)))
	}
	return nil
}

// reflinkToReceiver puts a reflink of a large file among the receiver's links, and returns its number, or else 0.
//
// Only a Clone does that. While a file that is in use has a reflink, each write splits one of its extents for good.
func (p *pass) reflinkToReceiver(f *openFile) uint64 {
	if p.receiver == "" || f.st.Size <= bufferSize {
		return 0
	}
	p.lastLink++
	_ = os.Mkdir(filepath.Join(p.receiver, linksName), 0o700) // it may exist
	clone, err := os.OpenFile(filepath.Join(p.receiver, linkPath(p.lastLink)), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil || errors.Join(unix.IoctlFileClone(int(clone.Fd()), f.fd), clone.Close()) != nil {
		p.receiver = ""
		return 0
	}
	return p.lastLink
}
