package main

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"

	"github.com/skep/skep/internal/rawstream"
)

// relay is the least that any proxy to another machine must do: it copies the bytes of a unix socket
// over TLS to another unix socket, without looking at them. Both of its ends are in this process.
type relay struct {
	listeners []net.Listener
	running   sync.WaitGroup
}

// startRelay listens on the socket from, and forwards connections to the socket to.
func startRelay(from, to string) (*relay, error) {
	certified := httptest.NewTLSServer(nil) // only for its certificate
	defer certified.Close()
	clientTLS := certified.Client().Transport.(*http.Transport).TLSClientConfig
	far, err := tls.Listen("tcp", "127.0.0.1:0", certified.TLS)
	if err != nil {
		return nil, err
	}
	near, err := net.Listen("unix", from)
	if err != nil {
		far.Close()
		return nil, err
	}
	r := &relay{listeners: []net.Listener{near, far}}
	r.running.Go(func() {
		r.serve(near, func() (net.Conn, error) { return tls.Dial("tcp", far.Addr().String(), clientTLS) })
	})
	r.running.Go(func() { r.serve(far, func() (net.Conn, error) { return net.Dial("unix", to) }) })
	return r, nil
}

func (r *relay) serve(l net.Listener, dial func() (net.Conn, error)) {
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}
		r.running.Go(func() {
			defer in.Close()
			out, err := dial()
			if err != nil {
				return // the client's request fails
			}
			defer out.Close()
			var back sync.WaitGroup
			back.Go(func() { pass(in, out) })
			pass(out, in)
			back.Wait()
		})
	}
}

// pass copies one direction of a connection, with a large buffer.
func pass(to, from net.Conn) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 256<<10)) // the client sees errors
	rawstream.CloseWrite(to)
}

// close returns once the clients have closed their connections.
func (r *relay) close() {
	for _, l := range r.listeners {
		l.Close()
	}
	r.running.Wait()
}
