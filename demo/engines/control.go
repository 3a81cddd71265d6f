package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/skep/skep/internal/testing/simengine"
)

// control accepts commands from other processes: HTTP on a socket in the directory, which only the
// directory's owner can access.
type control struct {
	listener net.Listener
	lock     *os.File // held while the directory is in use; released by the kernel if the process dies
}

// errServed means that another process uses the directory.
var errServed = errors.New("simulated engines are already running there; stop them first")

func controlSocket(dir string) string { return filepath.Join(dir, "desk.sock") }

// openControl locks the directory for this process and opens the control socket.
func openControl(dir string) (*control, error) {
	lock, err := lockDir(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	// An existing socket was left by a process that was killed.
	if err := os.Remove(controlSocket(dir)); err != nil && !errors.Is(err, os.ErrNotExist) {
		lock.Close()
		return nil, err
	}
	l, err := net.Listen("unix", controlSocket(dir))
	if err != nil {
		lock.Close()
		return nil, err
	}
	return &control{l, lock}, nil
}

// lockDir returns errServed if another process has the lock.
func lockDir(dir string) (*os.File, error) {
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = errServed
		}
		return nil, err
	}
	return lock, nil
}

// close releases the directory, for which stopServed waits. It must be called last.
func (d *control) close() {
	d.listener.Close()
	d.lock.Close()
}

// run serves commands until ctx is done.
func (d *control) run(ctx context.Context, stop func(), fleet *simengine.Fleet) {
	mux := http.NewServeMux()
	act := func(do func(context.Context, string) error) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if err := do(r.Context(), r.FormValue("engine")); err != nil {
				http.Error(w, err.Error(), http.StatusConflict)
			}
		}
	}
	mux.HandleFunc("POST /crash", act(fleet.Crash))
	mux.HandleFunc("POST /start", act(fleet.Start))
	mux.HandleFunc("POST /stop", func(http.ResponseWriter, *http.Request) { stop() })
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second, MaxHeaderBytes: 1 << 14}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(d.listener) }) // ends with Shutdown
	<-ctx.Done()
	// The client that requested the stop still gets its response.
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if server.Shutdown(ctx) != nil {
		server.Close()
	}
	wg.Wait()
}

// stopServed stops the engines in dir and waits until their process has released the directory. If
// none are running, it does nothing.
func stopServed(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*stopTimeout)
	defer cancel()
	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()
	for told := false; ; {
		lock, err := lockDir(dir)
		if !errors.Is(err, errServed) {
			if err == nil {
				lock.Close()
			}
			return err
		}
		if !told { // the process may be starting or stopping, and not listening
			told = sendControl(ctx, dir, "stop", "") == nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the simulated engines in %s do not stop; see %s/log", dir, dir)
		case <-again.C:
		}
	}
}

// sendControl sends a command to the process that serves dir.
func sendControl(ctx context.Context, dir, what, engine string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var dialer net.Dialer
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dialer.DialContext(ctx, "unix", controlSocket(dir))
	}}
	target := "http://control/" + what + "?" + url.Values{"engine": {engine}}.Encode()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
	if err != nil {
		return err
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return fmt.Errorf("no simulated engines are running in %s: %w", dir, err)
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(response.Body, 4096))
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return errors.New(strings.TrimSpace(string(answer)))
	}
	return nil
}
