package simengine

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// maxAttachStreams is the maximum number of open attach streams of one engine.
const maxAttachStreams = 1024

// line returns the only line that a simulated container writes, when it starts.
func (e *Engine) line(c *container) []byte {
	line := "simulated container " + c.name + " runs on " + e.cfg.Name + "\n"
	if c.tty {
		return []byte(line)
	}
	return append(binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(line))), line...)
}

func (c *container) streamType() string {
	if c.tty {
		return "application/vnd.docker.raw-stream"
	}
	return "application/vnd.docker.multiplexed-stream"
}

// logs returns the output of a container that was started.
func (e *Engine) logs(w http.ResponseWriter, r *http.Request, ref string) {
	query := r.URL.Query()
	stdout, _ := strconv.ParseBool(query.Get("stdout"))
	stderr, _ := strconv.ParseBool(query.Get("stderr"))
	follow, _ := strconv.ParseBool(query.Get("follow"))
	e.mu.Lock()
	c, err := e.find(ref)
	if err != nil {
		e.mu.Unlock()
		writeError(w, err)
		return
	}
	if !stdout && !stderr {
		e.mu.Unlock()
		fail(w, http.StatusBadRequest, "Bad parameters: you must choose at least one stream")
		return
	}
	var out []byte
	if stdout && !c.started.IsZero() && query.Get("tail") != "0" {
		out = e.line(c)
	}
	kind := c.streamType()
	ended := c.await(untilNotRunning)
	e.mu.Unlock()
	defer e.leave(c, ended)
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(http.StatusOK)
	_, _ = w.Write(out) // errors only mean that the client has disconnected
	if !follow {
		return
	}
	_ = http.NewResponseController(w).Flush()
	select {
	case <-r.Context().Done():
	case <-ended:
	}
}

// attach streams the container's output when it starts, until it stops. Input is discarded.
func (e *Engine) attach(w http.ResponseWriter, r *http.Request, ref string) {
	stdout, _ := strconv.ParseBool(r.URL.Query().Get("stdout"))
	e.mu.Lock()
	c, err := e.find(ref)
	if err == nil && e.attachStreams >= maxAttachStreams {
		err = &httpError{http.StatusServiceUnavailable, fmt.Sprintf("engine %s is simulated and has reached its limit of %d attach streams; end some of them", e.cfg.Name, maxAttachStreams)}
	}
	if err != nil {
		e.mu.Unlock()
		writeError(w, err)
		return
	}
	e.attachStreams++
	started, ended := c.await(untilStarted), c.await(untilNextExit)
	if c.alive() {
		started <- 0 // buffered; no other value is sent while mu is held
		delete(c.waiters, started)
		stdout = false // the line was written earlier
	}
	kind, line := c.streamType(), e.line(c)
	e.mu.Unlock()
	defer func() {
		e.leave(c, started, ended)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.attachStreams--
	}()

	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		fail(w, http.StatusBadRequest, "attach requires a separate HTTP/1.1 connection")
		return
	}
	// Closing the hijacked connection ends the reader.
	broken, read := make(chan struct{}), make(chan struct{})
	defer func() {
		conn.Close()
		<-read
	}()
	go func() {
		defer close(read)
		// A client that closes its input may still read. The server's own reader would take this for
		// a disconnect and cancel the request, so read from the connection directly.
		if _, err := io.Copy(io.Discard, conn); err != nil {
			close(broken)
		}
	}()
	head := "HTTP/1.1 200 OK\r\nContent-Type: " + kind + "\r\n\r\n"
	if strings.EqualFold(r.Header.Get("Upgrade"), "tcp") {
		head = "HTTP/1.1 101 UPGRADED\r\nContent-Type: " + kind + "\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
	}
	if _, err := io.WriteString(conn, head); err != nil {
		return
	}
	for {
		select {
		case <-r.Context().Done():
			return
		case <-broken:
			return
		case <-started:
			if stdout {
				if _, err := conn.Write(line); err != nil {
					return
				}
			}
			stdout = false
		case <-ended:
			if stdout && len(started) > 0 { // both channels may be ready, and select chooses at random
				_, _ = conn.Write(line) // errors only mean that the client has disconnected
			}
			return
		}
	}
}
