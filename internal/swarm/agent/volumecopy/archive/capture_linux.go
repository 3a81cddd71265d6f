package archive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// maxDeferred is how many reflinks a Capture keeps open. It reads further files at once.
const maxDeferred = 2000

// Capture is a pass that is stored on this machine first, so that frozen writers never wait for the network. If the
// file system has reflinks, large files are only cloned, and Send compares their blocks.
type Capture struct {
	pass          *pass
	stream, index *Spool
}

// deferredFile is a reflink, with the positions at which its content is missing from the spools of a Capture.
type deferredFile struct {
	fd                int
	st                unix.Stat_t
	inStream, inIndex int64
	inOldIndex        int64 // zero if the receiver lacks the file
}

// Take makes the pass. The writers of the tree must be frozen. The caller must call Discard, also after an error.
func (c *Capture) Take(ctx context.Context, s *Sender) (err error) {
	if c.stream, err = NewSpool(s.Work, s.Reserve); err != nil {
		return err
	}
	if c.index, err = NewSpool(s.Work, s.Reserve); err != nil {
		return err
	}
	c.pass = s.newPass(c.stream)
	c.pass.index, c.pass.defers = newEncoder(c.index), true
	return c.pass.run(ctx)
}

// Verify returns ErrChanged if a file has changed since Take has read it.
func (c *Capture) Verify(ctx context.Context) error { return c.pass.checkUnchanged(ctx) }

// Send writes the stream of the pass. It does not read the tree.
func (c *Capture) Send(ctx context.Context, w io.Writer) error {
	p := c.pass
	p.out.flush()
	p.index.flush()
	if err := cmp.Or(p.out.err, p.index.err); err != nil {
		return err
	}
	err := p.replaceIndex(func(index *encoder) error {
		p.out, p.index = newEncoder(w), index
		for _, d := range p.deferred {
			if err := errors.Join(c.stream.copyUpTo(p.out.w, d.inStream), c.index.copyUpTo(index.w, d.inIndex)); err != nil {
				return err
			}
			p.old.seek(d.inOldIndex)
			if err := p.sendBlocks(ctx, d.fd, &d.st, d.inOldIndex > 0); err != nil {
				return err
			}
		}
		return errors.Join(c.stream.copyUpTo(p.out.w, c.stream.size), c.index.copyUpTo(index.w, c.index.size))
	})
	if err != nil {
		return err
	}
	return p.out.finish()
}

// Discard frees the disk space of the pass.
func (c *Capture) Discard() {
	if c.pass != nil {
		c.pass.close()
	}
	c.stream.Discard()
	c.index.Discard()
}

// deferBlocks leaves the content of a file to Capture.Send, and reports whether it could.
func (p *pass) deferBlocks(f *openFile, hasSums bool) bool {
	if !p.defers || !p.mayReflink(f) || len(p.deferred) == maxDeferred {
		return false
	}
	fd, err := reflink(f.fd, p.Work, unix.O_TMPFILE)
	if errors.Is(err, unix.EXDEV) {
		fd, err = reflink(f.fd, p.Root, unix.O_TMPFILE) // it has no name there
	}
	if err != nil {
		p.lacksReflinks = true
		return false
	}
	d := deferredFile{fd: fd, st: f.st, inStream: p.out.position(), inIndex: p.index.position()}
	if hasSums {
		d.inOldIndex = p.old.position()
		p.old.copySums(nil)
	}
	p.deferred = append(p.deferred, d)
	return true
}

// reflinkToReceiver puts a reflink of a file among the receiver's links, and returns its number, or else 0.
func (p *pass) reflinkToReceiver(f *openFile) uint64 {
	if p.Receiver == "" || !p.mayReflink(f) {
		return 0
	}
	p.lastLink++
	_ = os.Mkdir(filepath.Join(p.Receiver, linksName), 0o700) // it may exist
	fd, err := reflink(f.fd, filepath.Join(p.Receiver, linkPath(p.lastLink)), unix.O_CREAT|unix.O_EXCL)
	if err != nil {
		p.Receiver = ""
		return 0
	}
	_ = unix.Close(fd) // Extract syncs the file system
	return p.lastLink
}

func (p *pass) mayReflink(f *openFile) bool { return f.st.Size > bufferSize && !p.lacksReflinks }

// reflink creates a file that shares the blocks of another one, and returns it open.
func reflink(from int, path string, flags int) (int, error) {
	fd, err := unix.Open(path, flags|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return notOpen, err
	}
	if err := unix.IoctlFileClone(fd, from); err != nil {
		return notOpen, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}
