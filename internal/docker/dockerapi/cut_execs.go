package dockerapi

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/rawstream"
)

// maxCutExecs is how many cut execs are remembered. The oldest are forgotten first.
const maxCutExecs = 4096

const cutMessage = "the output of this exec is incomplete, and its exit code is unknown: skep has restarted, " +
	"or its connection to the node has broken. The process may still be running"

// CutExecs remembers the execs of which skep has lost output, and refuses to inspect them.
//
// A raw stream that breaks looks like one that ends. Clients then inspect the exec, and take the exit code 0 of a
// process that still runs, or that has written more than they got, for success.
type CutExecs struct {
	// dir has an empty file for each open or cut exec, so that a restart is noticed. It may be "".
	dir string
	log *slog.Logger

	mu   sync.Mutex
	open map[string]int // the number of requests that start an exec, by its ID; guarded by mu
	cut  []string       // IDs, oldest first; guarded by mu
}

// NewCutExecs returns a CutExecs that knows the streams that an earlier process with the same dir has left open.
func NewCutExecs(dir string, log *slog.Logger) *CutExecs {
	c := &CutExecs{dir: dir, log: log, open: map[string]int{}}
	files, _ := os.ReadDir(dir) // it is created with the first exec; begin logs if it is unusable
	for _, f := range files {
		c.markCut(f.Name())
	}
	return c
}

var execPath = regexp.MustCompile(`^/exec/([0-9a-f]{64})/(start|json)$`)

type outputLostKey struct{}

// Wrap watches the streams of execs, and answers the inspects of those that were cut. c may be nil.
func (c *CutExecs) Wrap(next http.Handler) http.Handler {
	if c == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, path, _ := apiversion.CutPath(r.URL.Path)
		switch match := execPath.FindStringSubmatch(path); {
		case match == nil:
			next.ServeHTTP(w, r)
		case match[2] == "start":
			c.serveStart(w, r, match[1], next)
		case c.isCut(match[1]):
			writeError(w, http.StatusServiceUnavailable, cutMessage)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (c *CutExecs) serveStart(w http.ResponseWriter, r *http.Request, id string, next http.Handler) {
	c.begin(id)
	defer func() {
		if rawstream.StopOf(r).Err() != nil {
			c.markCut(id)
		}
		c.end(id)
	}()
	lost := func() { c.markCut(id) }
	next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), outputLostKey{}, lost)))
}

// reportLostOutput records that a stream has broken. It must be called before the client sees the end.
func reportLostOutput(r *http.Request) {
	if lost, ok := r.Context().Value(outputLostKey{}).(func()); ok {
		lost()
	}
}

func (c *CutExecs) begin(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[id]++
	if c.dir == "" {
		return
	}
	err := os.MkdirAll(c.dir, 0o700)
	if err == nil {
		err = os.WriteFile(filepath.Join(c.dir, id), nil, 0o600)
	}
	if err != nil { // the exec may be needed to repair the machine
		c.log.Warn("cannot record an exec; its client will not notice if skep restarts", "err", err)
	}
}

func (c *CutExecs) end(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[id]--; c.open[id] > 0 {
		return
	}
	delete(c.open, id)
	if !slices.Contains(c.cut, id) {
		c.removeFile(id)
	}
}

func (c *CutExecs) markCut(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.cut, id) {
		return
	}
	c.cut = append(c.cut, id)
	if len(c.cut) > maxCutExecs {
		c.removeFile(c.cut[0])
		c.cut = c.cut[1:]
	}
}

func (c *CutExecs) isCut(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.cut, id)
}

func (c *CutExecs) removeFile(id string) {
	if c.dir != "" {
		_ = os.Remove(filepath.Join(c.dir, id)) // begin may have failed to create it
	}
}
