package engineproxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

func TestProxy_forwardsRequestUnchanged(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("X-New", "kept")
		w.WriteHeader(http.StatusTeapot)
		fmt.Fprintf(w, "%s %s %s %s %s", r.Method, r.RequestURI, r.Host, r.Header["X-Registry-Auth"], body)
	})
	for _, c := range []struct{ method, target string }{
		{"GET", "/v1.99/things/a%2Fb?x=%20&x=+&y"}, {"POST", "/images/a/b:c/push"}, {"PATCH", "/v1.24/new"}, {"DELETE", "/containers/x?v=1"},
	} {
		_, in := s.dial(c.method + " " + c.target + " HTTP/1.1\r\nHost: docker\r\nX-Registry-Auth: e30=\r\nContent-Length: 4\r\n\r\nbody")
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(resp.Body)
		want := c.method + " " + c.target + " docker [e30=] body"
		if err != nil || resp.StatusCode != http.StatusTeapot || string(got) != want || resp.Header.Get("X-New") != "kept" || resp.Header.Get("Server") != "Docker/20.10.24 (linux)" {
			t.Errorf("got %s %v %q, %v, want %q", resp.Status, resp.Header, got, err, want)
		}
	}
}

func TestProxy_neverForwardsSwarmRoutes(t *testing.T) {
	s := open(t, func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the engine received the request %s, want none", r.RequestURI)
	})
	for _, path := range []string{"/swarm", "/v1.41/swarm/unlockkey", "/nodes/x", "/v1.99/services", "/tasks", "/secrets", "/configs/", "/swarm/new"} {
		if status, answer := s.call("GET", path, ""); status != 503 && status != 404 {
			t.Errorf("%s: %d %s", path, status, answer)
		}
	}
}

// The engine reports progress while it still reads the images.
func TestProxy_streamsResponseDuringUpload(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		flow := http.NewResponseController(w)
		_ = flow.EnableFullDuplex()
		in := bufio.NewReader(r.Body)
		for {
			line, err := in.ReadString('\n')
			if err != nil {
				return
			}
			fmt.Fprint(w, "got ", line)
			_ = flow.Flush()
		}
	})
	body, send := io.Pipe()
	go fmt.Fprintln(send, "0")
	resp := s.do("POST", "/images/load", body)
	out := bufio.NewReader(resp.Body)
	for i := range 50 {
		if line, err := out.ReadString('\n'); line != fmt.Sprintf("got %d\n", i) {
			t.Fatalf("got %q, %v", line, err)
		}
		fmt.Fprintln(send, i+1)
	}
	send.Close()
	if _, err := io.Copy(io.Discard, out); err != nil {
		t.Error(err)
	}
}

func TestProxy_forwardsErrorDuringUpload(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "2")
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, "no")
	})
	conn, in := s.dial("POST /build HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		part := "10000\r\n" + strings.Repeat("x", 0x10000) + "\r\n"
		for { // until the proxy stops reading
			if _, err := io.WriteString(conn, part); err != nil {
				return
			}
		}
	}()
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(resp.Body); resp.StatusCode != http.StatusConflict || string(got) != "no" || err != nil {
		t.Errorf("got %s %q, %v", resp.Status, got, err)
	}
	conn.Close()
	<-ended
}

func TestProxy_abortsTruncatedResponse(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "half")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	if got, err := io.ReadAll(s.do("GET", "/containers/x/export", nil).Body); err == nil {
		t.Errorf("the truncated response was read without an error: %q", got)
	}
}

func TestProxy_reportsUnavailableEngine(t *testing.T) {
	s := openProxy(t, "unix:///nowhere/docker.sock")
	for _, path := range []string{"/containers/json", "/info", "/_ping", "/events", "/networks", "/networks/x"} {
		if status, answer := s.call("GET", path, ""); status != 503 || !strings.Contains(answer, "the engine at unix:///nowhere/docker.sock cannot be reached") {
			t.Errorf("%s: %d %s", path, status, answer)
		}
	}
	if status, answer := s.call("POST", "/containers/x/attach", ""); status != 503 {
		t.Errorf("attach: %d %s", status, answer)
	}
	s.initSwarm() // works without the engine
}

const (
	head101 = "HTTP/1.1 101 UPGRADED\r\nContent-Type: application/vnd.docker.raw-stream\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nX-Later: kept\r\n\r\n"
	head200 = "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
)

// echo returns a handler that hijacks the connection, repeats what it reads, and reports
// its end.
func echo(t *testing.T, head string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprintf(conn, "%s%s %s\n", head, r.Header.Get("Upgrade"), body)
		_, err = io.Copy(conn, rw)
		fmt.Fprintf(conn, "end %v", err)
	}
}

func TestSplice_copiesBothWaysAfterEndOfInput(t *testing.T) {
	const old = "\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}"
	const upgrade = "\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 2\r\n\r\n{}"
	for name, c := range map[string]struct{ request, head, want string }{
		"exec":              {"POST /v1.41/exec/x/start HTTP/1.1" + upgrade, head101, "tcp {}\n"},
		"exec of old":       {"POST /exec/x/start HTTP/1.1" + old, head200, " {}\n"},
		"attach of old":     {"POST /v1.24/containers/x/attach?stdin=1 HTTP/1.1" + old, head200, " {}\n"},
		"what is yet to be": {"POST /v1.99/tunnel HTTP/1.1" + upgrade, head101, "tcp {}\n"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, echo(t, c.head))
			conn, in := s.dial(c.request + "early ")
			resp, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasPrefix(c.head, "HTTP/1.1 "+resp.Status) || strings.Contains(c.head, "X-Later") && resp.Header.Get("X-Later") != "kept" {
				t.Errorf("head %s %v", resp.Status, resp.Header)
			}
			big := strings.Repeat("x", 1<<20)
			go func() {
				_, _ = io.WriteString(conn, big)
				_ = conn.CloseWrite()
			}()
			if got, err := io.ReadAll(in); string(got) != c.want+"early "+big+"end <nil>" || err != nil {
				t.Errorf("%d bytes, %v", len(got), err)
			}
		})
	}
}

// With `echo data | docker attach`, the input ends before the engine rejects the request.
func TestSplice_returnsErrorAfterClientClosesWriteSide(t *testing.T) {
	goOn := make(chan struct{})
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		<-goOn
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, "container x is not running")
	})
	conn, in := s.dial("POST /containers/x/attach HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 0\r\n\r\n")
	_ = conn.CloseWrite()
	close(goOn)
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(resp.Body); resp.StatusCode != http.StatusConflict || string(got) != "container x is not running" || err != nil {
		t.Errorf("got %s %q, %v", resp.Status, got, err)
	}
}

func TestSplice_reportsEngineDisconnect(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err == nil {
			_ = conn.(*net.TCPConn).SetLinger(0)
			conn.Close()
		}
	})
	if status, answer := s.call("POST", "/exec/x/start", "{}"); status != 500 || !strings.Contains(answer, "did not respond") {
		t.Errorf("got %d %s", status, answer)
	}
}

// socat closes its write side at once and waits for the response.
func TestProxy_respondsAfterClientClosesWriteSide(t *testing.T) {
	goOn := make(chan struct{}, 1)
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		<-goOn
		fmt.Fprintf(w, `{"body":"%s"}`, body)
	})
	s.initSwarm()
	for request, want := range map[string]string{
		"GET /containers/json HTTP/1.0\r\n\r\n":                                        `{"body":""}`,
		"POST /containers/x/stop HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody": `{"body":"body"}`,
		"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n":                                       `{"body":""}`,
		"GET /info HTTP/1.1\r\nHost: x\r\n\r\n":                                        `"NodeID":"` + swarmtest.NodeID,
		"GET /nodes HTTP/1.1\r\nHost: x\r\n\r\n":                                       `"ID":"` + swarmtest.NodeID,
	} {
		conn, in := s.dial(request)
		_ = conn.CloseWrite()
		// Leaves the server time to notice the end of the input.
		time.AfterFunc(20*time.Millisecond, func() { goOn <- struct{}{} })
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(resp.Body); resp.StatusCode != 200 || !strings.Contains(string(got), want) || err != nil {
			t.Errorf("%s: got %s %q, %v", request, resp.Status, got, err)
		}
		if strings.Contains(request, "/nodes") {
			<-goOn // the request does not reach the engine
		}
	}
}

// When a client interrupts a build or a log stream, the engine's request must end too.
func TestProxy_cancelsEngineRequestOnDisconnect(t *testing.T) {
	for name, request := range map[string]string{
		"a question":              "GET /containers/x/logs?follow=1 HTTP/1.1\r\nHost: x\r\n\r\n",
		"an order":                "POST /build HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\nbody",
		"an order without a body": "POST /images/create HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			ended := make(chan struct{})
			s := open(t, func(w http.ResponseWriter, r *http.Request) {
				defer close(ended)
				_, _ = io.Copy(io.Discard, r.Body)
				fmt.Fprintln(w, "begun")
				_ = http.NewResponseController(w).Flush()
				<-r.Context().Done()
			})
			conn, in := s.dial(request)
			resp, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			if line, err := bufio.NewReader(resp.Body).ReadString('\n'); err != nil {
				t.Fatal(line, err)
			}
			conn.Close()
			select {
			case <-ended:
			case <-time.After(testTimeout):
				t.Error("the engine's request is still running after the client disconnected")
			}
		})
	}
}

// When the server stops, attached streams end and the engine's connection is closed.
func TestSplice_endsWithTheServer(t *testing.T) {
	ended := make(chan struct{})
	s := open(t, func(w http.ResponseWriter, _ *http.Request) {
		defer close(ended)
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, head101)
		_, _ = rw.ReadByte()
	})
	_, in := s.dial("POST /containers/x/attach HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 0\r\n\r\n")
	if _, err := http.ReadResponse(in, nil); err != nil {
		t.Fatal(err)
	}
	s.stop()
	<-ended
	if _, err := in.ReadByte(); err == nil {
		t.Error("got data after the server stopped, want a closed connection")
	}
}
