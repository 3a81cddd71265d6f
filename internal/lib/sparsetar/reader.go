package sparsetar

import (
	"archive/tar"
	"errors"
	"io"
)

// Reader is like tar.Reader, but the content of a file has only its [Extents].
type Reader struct {
	archive io.Reader
	entries *tar.Reader
	// sparse is the rest of the present file if that has holes, or else nil. Its bytes are read past entries.
	sparse  *io.LimitedReader
	padding int64
}

// NewReader returns a Reader.
func NewReader(archive io.Reader) *Reader {
	return &Reader{archive: archive, entries: tar.NewReader(archive)}
}

// Next returns the header of the next entry, or io.EOF after the last one.
func (r *Reader) Next() (*tar.Header, error) {
	if r.sparse != nil {
		r.sparse.N += r.padding
		if _, err := io.Copy(io.Discard, r); err != nil {
			return nil, err
		}
		r.sparse = nil
		r.entries = tar.NewReader(r.archive) // the former one still waits for that file
	}
	h, err := r.entries.Next()
	if err != nil {
		return nil, err
	}
	if isSparse(h) {
		r.sparse = &io.LimitedReader{R: r.archive, N: storedSize(h)}
		r.padding = padding(r.sparse.N)
	}
	return h, nil
}

// Read reads the content of the present entry.
func (r *Reader) Read(p []byte) (int, error) {
	if r.sparse == nil {
		return r.entries.Read(p)
	}
	n, err := r.sparse.Read(p)
	if errors.Is(err, io.EOF) && r.sparse.N > 0 {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}
