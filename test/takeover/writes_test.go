//go:build linux

package takeover_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

// writes creates configs, one after the other, at the preferred API if that is a manager's, else at the
// other one.
type writes struct {
	engine, skep string
	preferSkep   atomic.Bool
	stopped      chan struct{}
	ended        chan struct{}

	made        []string // acknowledged
	failed      []error  // the first of each interruption
	interrupted bool
	pause       time.Duration // the longest between two that succeeded
}

// startWriting changes the swarm through the first machine's engine or skep. A request to an engine that
// is being demoted hangs until Docker gives it up, so users should change to the new managers before.
func (s *swarm) startWriting() *writes {
	w := &writes{engine: s.Nodes[0].Host(), skep: s.Nodes[0].DaemonHost, stopped: make(chan struct{}), ended: make(chan struct{})}
	go w.run()
	return w
}

// errNoManager is returned by an engine, or a skep, that is not a manager.
var errNoManager = errors.New("not a manager")

func (w *writes) run() {
	defer close(w.ended)
	last := time.Now()
	for i := 0; ; i++ {
		select {
		case <-w.stopped:
			return
		default:
		}
		first, other := w.engine, w.skep
		if w.preferSkep.Load() {
			first, other = other, first
		}
		name := fmt.Sprint("new", i)
		err := createConfig(first, name)
		if errors.Is(err, errNoManager) {
			err = createConfig(other, name)
		}
		if err != nil && !w.interrupted {
			w.failed = append(w.failed, err)
		}
		if w.interrupted = err != nil; w.interrupted {
			continue
		}
		w.made = append(w.made, name)
		w.pause = max(w.pause, time.Since(last))
		last = time.Now()
	}
}

// check ends the writes, and checks that the swarm has all that were acknowledged.
func (w *writes) check(t *testing.T, host string) {
	t.Helper()
	close(w.stopped)
	<-w.ended
	var all []struct{ Spec struct{ Name string } }
	if err := labtest.Get(host, "/configs", &all); err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for _, c := range all {
		found[c.Spec.Name] = true
	}
	for _, name := range w.made {
		if !found[name] {
			t.Errorf("config %s was acknowledged and is missing", name)
		}
	}
	t.Logf("%d configs created, longest pause %v, failures: %v", len(w.made), w.pause.Round(time.Millisecond), w.failed)
	// A leader hands over twice on each way. On a busy machine, leaders also change by themselves.
	if most := 12; len(w.failed) > most {
		t.Errorf("%d interruptions, want at most %d", len(w.failed), most)
	}
}

func createConfig(host, name string) error {
	return post(host, "/configs/create", fmt.Sprintf(`{"Name": %q, "Data": "eA=="}`, name))
}

// post sends a request to a Docker API, which is quicker than a docker command.
func post(host, path, body string) error {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", strings.TrimPrefix(host, "unix://"))
	}
	client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	resp, err := client.Post("http://engine"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	var refusal struct{ Message string }
	_ = json.NewDecoder(io.LimitReader(resp.Body, 1<<16)).Decode(&refusal)
	if strings.Contains(refusal.Message, "not a swarm manager") || strings.Contains(refusal.Message, "not part of a swarm") {
		return errNoManager
	}
	return fmt.Errorf("%s: %s", resp.Status, refusal.Message)
}
