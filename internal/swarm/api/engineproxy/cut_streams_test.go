package engineproxy_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
)

const (
	execPath  = "/exec/0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	startExec = "POST " + execPath + "/start HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
)

// execEngine starts an engine at a unix socket, and returns its address. run is the process of its execs.
func execEngine(t *testing.T, run func(net.Conn)) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "e") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	serve := func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprint(w, `{"ExitCode":0}`)
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, head101)
		run(conn)
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	t.Cleanup(server.Close)
	return "unix://" + l.Addr().String()
}

func openWithCutExecs(t *testing.T, engine, dir string) *testProxy {
	t.Helper()
	execs := dockerapi.NewCutExecs(dir, slog.New(slog.DiscardHandler))
	return openConfig(t, engineproxy.Config{Engine: engine, Options: dockerapi.Options{CutExecs: execs}})
}

func (s *testProxy) startExec() (*net.TCPConn, *bufio.Reader) {
	s.t.Helper()
	conn, in := s.dial(startExec)
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	return conn, in
}

func untilEndOfInput(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }

func TestExec_cannotBeInspectedAfterARestartHasCutIt(t *testing.T) {
	for _, killed := range []bool{true, false} {
		engine, dir := execEngine(t, untilEndOfInput), t.TempDir()
		first := openWithCutExecs(t, engine, dir)
		first.startExec()
		first.wants("GET", execPath+"/json", "", 200, "")
		if !killed {
			first.stop()
		}
		status, answer := openWithCutExecs(t, engine, dir).call("GET", "/v1.41"+execPath+"/json", "")
		if status != http.StatusServiceUnavailable || !strings.Contains(answer, "output of this exec is incomplete") {
			t.Errorf("killed: %t; got %d %s", killed, status, answer)
		}
	}
}

func TestExec_thatHasEndedLeavesNoRecord(t *testing.T) {
	engine, dir := execEngine(t, untilEndOfInput), t.TempDir()
	s := openWithCutExecs(t, engine, dir)
	conn, in := s.startExec()
	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(in); err != nil {
		t.Fatal(err)
	}
	s.wants("GET", execPath+"/json", "", 200, "")
	s.stop()
	openWithCutExecs(t, engine, dir).wants("GET", execPath+"/json", "", 200, "")
}

// As in: yes | docker exec -i db cat dump
func TestExec_deliversAllOutputOfAProcessThatLeavesInputUnread(t *testing.T) {
	const size = 4 << 20
	s := openWithCutExecs(t, execEngine(t, func(conn net.Conn) { _, _ = conn.Write(make([]byte, size)) }), "")
	conn, in := s.startExec()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for input := make([]byte, 4096); ; {
			if _, err := conn.Write(input); err != nil {
				return
			}
		}
	}()
	got, err := io.Copy(io.Discard, iotest.OneByteReader(in)) // slower than the process
	_ = conn.Close()
	<-sent
	if got != size || err != nil {
		t.Errorf("got %d of %d bytes, and the error %v", got, size, err)
	}
	s.wants("GET", execPath+"/json", "", 200, "")
}

func TestLogs_breakOffWhenTheServerStops(t *testing.T) {
	s := open(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	resp := s.do("GET", "/containers/x/logs?follow=1", nil)
	defer resp.Body.Close()
	s.stop()
	if _, err := io.ReadAll(resp.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got the error %v, want an aborted response", err)
	}
}
