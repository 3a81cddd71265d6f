package container_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/router/container"
	"github.com/skep/skep/internal/multiengine/router/exec"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

const (
	multiplexed = "application/vnd.docker.multiplexed-stream"
	frame       = "\x01\x00\x00\x00\x00\x00\x00\x02x\n"
	lost        = "the connection to node n1 was lost"
)

// openLosable returns a client of a swarm with the container web. lose makes its node fail as in a power cut:
// probes and heartbeats end, and no connection is closed.
func openLosable(t *testing.T) (c *client, e *enginetest.Engine, lose func()) {
	t.Helper()
	e = enginetest.Start(t, enginetest.Config{})
	e.AddContainer(enginetest.Container{Name: "web", Running: true})
	var down atomic.Bool
	cfg := new(clustertest.Swarm).Config(clustertest.Fast(), e)
	cfg.NodeAttributes = func(string) *state.NodeAttributes {
		return &state.NodeAttributes{ID: "id1", Name: "n1", Down: down.Load()}
	}
	cluster := enginetest.Cluster(t, cfg, e)
	execs := dockerapi.NewCutExecs("", slog.New(slog.DiscardHandler))
	options := dockerapi.Options{APIVersion: cluster.APIVersion, CutExecs: execs}
	h := routertest.Open(t, options, container.New(cluster), exec.New(cluster))
	h.Client.Timeout = 10 * time.Second
	return &client{h, t}, e, func() {
		e.Fail("GET", "/_ping", http.StatusInternalServerError, "no power")
		down.Store(true)
		cluster.NodeAttributesChanged(e.Address())
	}
}

func TestStreams_breakOffWhenTheirNodeIsLost(t *testing.T) {
	for name, row := range map[string]struct {
		method, suffix, contentType, sent string
		want                              string // the start of what follows
	}{
		"wait":               {"POST", "/wait", "application/json", "", lost},
		"logs":               {"GET", "/logs", multiplexed, frame + frame, "\x03\x00\x00\x00"},
		"logs in a header":   {"GET", "/logs", multiplexed, frame + frame[:3], ""},
		"logs in a frame":    {"GET", "/logs", multiplexed, frame + frame[:9], ""},
		"logs of a terminal": {"GET", "/logs", "application/vnd.docker.raw-stream", "x\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c, e, lose := openLosable(t)
			e.Handle(row.method, "/containers/{id}"+row.suffix, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", row.contentType)
				fmt.Fprint(w, row.sent)
				if err := http.NewResponseController(w).Flush(); err != nil {
					t.Error(err)
				}
				<-r.Context().Done()
			})
			resp := c.Do(t.Context(), row.method, "/containers/web"+row.suffix, nil)
			defer resp.Body.Close()
			if _, err := io.ReadFull(resp.Body, make([]byte, len(row.sent))); err != nil {
				t.Fatal(err)
			}
			lose()
			rest, err := io.ReadAll(resp.Body)
			explained := strings.Contains(string(rest), lost)
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("got the error %v, want an aborted response", err)
			}
			if !strings.HasPrefix(string(rest), row.want) || explained != (row.want != "") {
				t.Errorf("the response ends with %q", rest)
			}
		})
	}
}

func TestStats_breakOffWhenTheirNodeIsLost(t *testing.T) {
	c, e, lose := openLosable(t)
	e.Handle("GET", "/containers/{id}/stats", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	resp := c.Do(t.Context(), "GET", "/containers/web/stats", nil)
	defer resp.Body.Close()
	e.Handle("GET", "/containers/{id}/stats", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	lose()
	body, err := io.ReadAll(resp.Body)
	if !errors.Is(err, io.ErrUnexpectedEOF) || !strings.Contains(string(body), "}\n"+lost) {
		t.Errorf("got %q and the error %v", body, err)
	}
}

func TestAttach_endsWithAnErrorOnlyIfOutputIsLost(t *testing.T) {
	for end, isLost := range map[string]bool{"node lost": true, "closed by skep": true, "reset by the engine": false} {
		c, e, lose := openLosable(t)
		reset := make(chan struct{})
		e.Handle("POST", "/containers/{id}/attach", serveOneFrame(t, reset))
		stream := openStream(t, c, "/containers/web/attach")
		switch end {
		case "node lost":
			lose()
		case "closed by skep": // as at the end of a rotation of the CA
			e.Cut()
		default: // a process has ended with unread input
			close(reset)
		}
		_, err := stdcopy.StdCopy(io.Discard, io.Discard, stream)
		if explained := err != nil && strings.Contains(err.Error(), lost); explained != isLost {
			t.Errorf("%s: got the error %v", end, err)
		}
	}
}

func TestExec_cannotBeInspectedOnceItsNodeWasLost(t *testing.T) {
	path := "/exec/" + strings.Repeat("e", 64)
	c, e, lose := openLosable(t)
	e.Handle("GET", "/exec/{id}/json", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })
	e.Handle("POST", "/exec/{id}/start", serveOneFrame(t, nil))
	stream := openStream(t, c, path+"/start")
	lose()
	if _, err := io.Copy(io.Discard, stream); err != nil {
		t.Fatal(err)
	}
	resp := c.Do(t.Context(), "GET", path+"/json", nil)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil || !strings.Contains(string(answer), "the output of this exec is incomplete") {
		t.Errorf("got %s %s and the error %v", resp.Status, answer, err)
	}
}

// serveOneFrame starts a stream. It lasts until reset is closed or the test ends.
func serveOneFrame(t *testing.T, reset <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nContent-Type: "+multiplexed+"\r\n\r\n"+frame)
		select {
		case <-reset:
			if err := conn.(*net.TCPConn).SetLinger(0); err != nil {
				t.Error(err)
			}
		case <-t.Context().Done():
		}
	}
}

// openStream returns the raw stream at a path, after its first frame.
func openStream(t *testing.T, c *client, path string) io.Reader {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(c.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(conn, "POST "+path+" HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
	stream := bufio.NewReader(conn)
	resp, err := http.ReadResponse(stream, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := stream.Discard(len(frame)); err != nil {
		t.Fatal(err)
	}
	return stream
}
