package engineproxy

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/docker/rawstream"
)

// readTimeout is how long the engine may send nothing to a client that has closed its write
// side. Such a client cannot be distinguished from one that has disconnected, and
// connections must not accumulate while an engine hangs.
const readTimeout = time.Minute

// sendGrace is how long the engine may continue to read a request after it has
// responded. Most requests have just been sent completely and must not be aborted:
// net/http treats a read that timed out as a disconnected client, also for all later
// requests on the connection.
const sendGrace = 100 * time.Millisecond

// sendBufferSize is the size of writes to the engine, in bytes: a chunk of 32 KiB with its header.
const sendBufferSize = 33 << 10

// headerBufferSize replaces sendBufferSize for GET requests, which managers send all the time.
const headerBufferSize = 1 << 10

// engineRequest is a request that is being sent to the engine, and the connection from which
// the response is read at the same time: engines reject some requests before they have
// read them to the end.
//
// When the client closes its write side, so does skep toward the engine. The engine then
// ends operations that only served this client, and still responds to all others: clients
// such as socat close their write side at once and wait for the response.
type engineRequest struct {
	net.Conn
	user       *http.ResponseController
	clientDone <-chan struct{} // closed when the client has closed its write side, or when the server stops

	ordinary    chan struct{} // closed when the response cannot be a raw stream any more
	sent        chan struct{} // closed when the request has been sent, or has failed
	ended       chan struct{} // closed by end
	done        chan struct{} // closed when send has returned
	inputClosed atomic.Bool   // the write side is closed, so reads have a timeout
}

func newEngineRequest(w http.ResponseWriter, r *http.Request, conn net.Conn) *engineRequest {
	return &engineRequest{
		Conn: conn, user: http.NewResponseController(w), clientDone: r.Context().Done(),
		ordinary: make(chan struct{}), sent: make(chan struct{}), ended: make(chan struct{}), done: make(chan struct{}),
	}
}

// send sends the request. If the client closes its write side before end is called, send
// closes it toward the engine too.
func (q *engineRequest) send(out *http.Request) {
	defer close(q.done)
	size := sendBufferSize
	if out.Method == http.MethodGet {
		size = headerBufferSize
	}
	pieces := bufio.NewWriterSize(q.Conn, size)
	err := out.Write(pieces)
	if err == nil {
		err = pieces.Flush()
	}
	close(q.sent)
	// A write error is not reported: the engine's response, if there is one, says why.
	for _, wanted := range []<-chan struct{}{q.ordinary, q.clientDone} {
		if err != nil {
			break
		}
		select {
		case <-wanted:
		case <-q.ended:
			return
		}
	}
	q.inputClosed.Store(true)
	_ = q.SetReadDeadline(time.Now().Add(readTimeout))
	rawstream.CloseWrite(q.Conn)
}

// Read reads the engine's response.
func (q *engineRequest) Read(p []byte) (int, error) {
	n, err := q.Conn.Read(p)
	if err == nil && q.inputClosed.Load() {
		_ = q.SetReadDeadline(time.Now().Add(readTimeout))
	}
	return n, err
}

// abort unblocks reads and writes on the engine's connection and reads on the client's.
func (q *engineRequest) abort() {
	q.Close()
	_ = q.user.SetReadDeadline(time.Unix(1, 0))
}

// end blocks until no more of the request is being sent.
func (q *engineRequest) end() {
	close(q.ended)
	unsent := time.NewTimer(sendGrace)
	defer unsent.Stop()
	select {
	case <-q.sent:
	case <-unsent.C:
		q.abort()
	}
	<-q.done
}

// shortContext returns the context for a request that has a short response. It has a timeout,
// but is not canceled when the client closes its write side, because such a client may
// still wait for the response.
func shortContext(r *http.Request) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), shortTimeout)
	ignore := context.AfterFunc(rawstream.StopOf(r), cancel)
	return ctx, func() { ignore(); cancel() }
}

// shortTimeout is longer than joining a swarm takes.
const shortTimeout = 2 * time.Minute
