package archive

import (
	"context"
	"io"
)

// Capture is a pass that is stored on this machine first, so that frozen writers never wait for the network.
type Capture struct {
	pass   *pass
	stream *Spool
}

// Take makes the pass. The writers of the tree must be frozen. The caller must call Discard, also after an error.
func (c *Capture) Take(ctx context.Context, s *Sender) (err error) {
	if c.stream, err = NewSpool(s.Work, s.Reserve); err != nil {
		return err
	}
	c.pass = s.newPass(c.stream)
	return c.pass.runWithIndex(ctx)
}

// Verify returns ErrChanged if a file has changed since Take has read it.
func (c *Capture) Verify(ctx context.Context) error { return c.pass.checkUnchanged(ctx) }

// Send writes the stream of the pass. It does not read the tree.
func (c *Capture) Send(w io.Writer) error {
	if err := c.pass.out.finish(); err != nil {
		return err
	}
	_, err := io.Copy(w, c.stream.Reader())
	return err
}

// Discard frees the disk space of the pass.
func (c *Capture) Discard() { c.stream.Discard() }
