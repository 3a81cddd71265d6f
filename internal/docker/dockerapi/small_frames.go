package dockerapi

import (
	"net/http"
	"slices"
)

// smallWrite is below the size of the buffer of a response over HTTP/2, which is 4 KiB.
const smallWrite = 2 << 10

// smallFrames makes a response over HTTP/2 consist of frames of 4 KiB, by passing all data through its buffer. For
// each connection, a client keeps buffers of three times the largest frame, and a manager has thousands of them.
type smallFrames struct{ http.ResponseWriter }

func (w smallFrames) Write(data []byte) (written int, _ error) {
	for part := range slices.Chunk(data, smallWrite) {
		n, err := w.ResponseWriter.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// Flush implements http.Flusher.
func (w smallFrames) Flush() { _ = http.NewResponseController(w.ResponseWriter).Flush() }

// FlushError is Flush for http.ResponseController, which then learns of a closed connection.
func (w smallFrames) FlushError() error { return http.NewResponseController(w.ResponseWriter).Flush() }

// Unwrap is for http.ResponseController.
func (w smallFrames) Unwrap() http.ResponseWriter { return w.ResponseWriter }
