//go:build linux

package ha_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/standalone/kvstore/storetest"
)

// manager is a `skep manage --replication` process with its own relay to the store.
type manager struct {
	process
	name, socket, advertise string
	way                     *storetest.Relay
}

// transportTo uses a new connection for each request, to avoid broken idle ones.
func transportTo(socket string) *http.Transport {
	return &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		},
	}
}

// ask sends a request over a unix socket; body may be empty.
func ask(ctx context.Context, socket, method, path, body string) (status int, answer []byte, err error) {
	var in io.Reader
	if body != "" {
		in = strings.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://skep"+path, in)
	if err != nil {
		return 0, nil, err
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := transportTo(socket).RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(resp.Body)
	return resp.StatusCode, answer, err
}

// call sends a request to the manager, which must respond in time.
func (m *manager) call(t *testing.T, within time.Duration, method, path, body string) (status int, answer string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	status, text, err := ask(ctx, m.socket, method, path, body)
	if err != nil {
		t.Fatalf("%s: %s %s within %s: %v\n%s", m.name, method, path, within, err, m.Tail(6000))
	}
	return status, string(text)
}

// managerInfo is the state of the manager and its engines according to /info.
type managerInfo struct {
	role, primary string
	engines       map[string]string // status by name
}

func (m *manager) info(ctx context.Context) (managerInfo, error) {
	o := managerInfo{engines: map[string]string{}}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	status, body, err := ask(ctx, m.socket, http.MethodGet, "/info", "")
	if err != nil {
		return o, err
	}
	var info struct{ SystemStatus [][2]string }
	if err := json.Unmarshal(body, &info); err != nil || status != http.StatusOK {
		return o, fmt.Errorf("/info: status %d, %w: %s", status, err, body)
	}
	engine := ""
	for _, row := range info.SystemStatus {
		key, detail := strings.CutPrefix(row[0], "  └ ")
		name, isEngine := strings.CutPrefix(row[0], " ")
		switch {
		case detail && key == "Status":
			o.engines[engine] = row[1]
		case !detail && isEngine:
			engine = name
		case row[0] == "Role":
			o.role = row[1]
		case row[0] == "Primary":
			o.primary = row[1]
		}
	}
	return o, nil
}

// waitForRole waits until the manager's role is "primary" or "replica".
func (m *manager) waitForRole(t *testing.T, role string, within time.Duration) time.Duration {
	t.Helper()
	return labtest.Eventually(t, within, func() error {
		o, err := m.info(t.Context())
		if err == nil && o.role != role {
			err = fmt.Errorf("%s is %s of %q", m.name, o.role, o.primary)
		}
		return err
	})
}

// waitForStepDown waits until a primary that has lost the store is a replica. None of the others may
// be primary before.
func (m *manager) waitForStepDown(t *testing.T, others ...*manager) {
	t.Helper()
	labtest.Eventually(t, ttl+grace, func() error {
		heir := ""
		for _, other := range others { // asked first, so that a step-down between the answers is none too late
			if o, err := other.info(t.Context()); err == nil && o.role == "primary" {
				heir = other.name
			}
		}
		o, err := m.info(t.Context())
		if err == nil && o.role != "replica" {
			if heir != "" {
				t.Fatalf("%s and %s are both primary", m.name, heir)
			}
			err = fmt.Errorf("%s is still %s", m.name, o.role)
		}
		return err
	})
}

// waitForEngines waits until the manager has n healthy engines.
func (m *manager) waitForEngines(t *testing.T, n int, within time.Duration) time.Duration {
	t.Helper()
	return labtest.Eventually(t, within, func() error {
		o, err := m.info(t.Context())
		healthy := 0
		for _, status := range o.engines {
			if status == "Healthy" {
				healthy++
			}
		}
		if err == nil && healthy != n {
			err = fmt.Errorf("%s sees %v", m.name, o.engines)
		}
		return err
	})
}
