package simengine

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Config configures an Engine; only Name is required.
type Config struct {
	Name string
	ID   string // derived from Name if empty
	// Containers is the number of initially running containers.
	Containers int
	Labels     []string // as "key=value"
	// Latency is the delay before each response.
	Latency time.Duration
	API     string // newest supported API version, default 1.47
	MinAPI  string // default 1.24
	OSType  string // default linux
	CPUs    int    // default 8
	Memory  int64  // bytes; default 32 GiB
	// Empty engines have no initial images and networks, and can only pull images that were passed
	// to Publish.
	Empty bool
	// Quiet engines only send events from Emit and EmitRaw.
	Quiet bool
}

func (c *Config) setDefaults() {
	c.API = cmp.Or(c.API, "1.47")
	c.MinAPI = cmp.Or(c.MinAPI, "1.24")
	c.OSType = cmp.Or(c.OSType, "linux")
	c.CPUs = cmp.Or(c.CPUs, 8)
	c.Memory = cmp.Or(c.Memory, 32<<30)
}

const (
	serverVersion = "27.3.1"
	// maxBody is the maximum size of a request body in bytes.
	maxBody = 4 << 20
)

// Engine is one simulated engine: an http.Handler for the Docker Engine API. Its methods are safe
// for concurrent use.
type Engine struct {
	cfg Config
	id  string

	mu            sync.Mutex
	low, high     string                // range of supported API versions; guarded by mu, like all fields below
	created       uint64                // number of objects created so far, for IDs
	containers    map[string]*container // by ID
	names         map[string]*container
	ordered       []*container // by age, oldest first; nil for removed containers
	removed       int          // number of nils in ordered
	images        []*Image
	registry      map[string]Image // images passed to Publish, by name
	networks      []*Network
	volumes       []*Volume
	events        eventHub
	attachStreams int // number of open attach streams
}

var _ http.Handler = (*Engine)(nil)

// New returns an engine with its initial containers.
func New(cfg Config) *Engine {
	cfg.setDefaults()
	e := &Engine{
		cfg: cfg, low: cfg.MinAPI, high: cfg.API,
		containers: make(map[string]*container, cfg.Containers), names: make(map[string]*container, cfg.Containers),
	}
	e.id = cmp.Or(cfg.ID, strings.ToUpper(e.newID()[:32]))
	if cfg.Empty {
		return e
	}
	e.addImage(Image{Tags: []string{"busybox:latest"}, Created: imagesMade})
	e.addImage(Image{Tags: []string{"alpine:latest"}, Created: imagesMade})
	for _, name := range predefined {
		driver := name
		if name == "none" {
			driver = "null"
		}
		e.addNetwork(Network{Name: name, Driver: driver})
	}
	e.seed()
	return e
}

// Name returns the engine's name.
func (e *Engine) Name() string { return e.cfg.Name }

// SetAPI changes the range of supported API versions, as an upgrade would.
func (e *Engine) SetAPI(oldest, newest string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.low, e.high = oldest, newest
}

// seed creates the initial containers. They share their strings, because there may be thirty on each
// of a thousand engines.
func (e *Engine) seed() {
	began := time.Now().UTC().Add(-time.Hour)
	for i := range e.cfg.Containers {
		c := &container{
			id: e.newID(), name: e.cfg.Name + "-c" + strconv.Itoa(i), image: "busybox:latest", imageID: e.images[0].ID,
			config: seedConfig, host: seedHost, labels: seedLabels,
			created: began.Add(time.Duration(i) * time.Second),
			path:    "sleep", args: seedArgs,
		}
		c.state, c.started = running, c.created
		e.addContainer(c)
	}
}

// newID returns an ID that is the same in every run, so that measurements are comparable. mu must be
// held, or the engine not shared yet.
func (e *Engine) newID() string {
	e.created++
	sum := sha256.Sum256(strconv.AppendUint([]byte(e.cfg.Name+e.cfg.ID+"\x00"), e.created, 10))
	return hex.EncodeToString(sum[:])
}

// ServeHTTP implements http.Handler.
func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, err := e.unversioned(r.URL.Path)
	if err != nil {
		fail(w, http.StatusBadRequest, err.Error())
		return
	}
	if e.cfg.Latency > 0 && !pause(r.Context(), e.cfg.Latency) {
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	e.route(w, r, path)
}

// unversioned removes the version from a path. It fails for unsupported versions.
func (e *Engine) unversioned(path string) (string, error) {
	rest, ok := strings.CutPrefix(path, "/v1.")
	if !ok {
		return path, nil
	}
	minor, rest, _ := strings.Cut(rest, "/")
	asked, err := apiversion.Parse("1." + minor)
	if err != nil {
		return "", fmt.Errorf("%q is no API version", "1."+minor)
	}
	e.mu.Lock()
	low, high := e.low, e.high
	e.mu.Unlock()
	oldest, _ := apiversion.Parse(low) // an invalid one is no lower limit
	newest, _ := apiversion.Parse(high)
	switch {
	case newest.Less(asked):
		return "", fmt.Errorf("client version %s is too new. Maximum supported API version is %s", asked, high)
	case asked.Less(oldest):
		return "", fmt.Errorf("client version %s is too old. Minimum supported API version is %s", asked, low)
	}
	return "/" + rest, nil
}

// route dispatches a request. Paths are parsed by hand for speed, because the simulator shares the
// machine with the program under measurement.
func (e *Engine) route(w http.ResponseWriter, r *http.Request, path string) {
	kind, rest, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	get := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case kind == "_ping" && get:
		e.ping(w)
	case kind == "version" && get:
		e.version(w)
	case kind == "info" && get:
		e.info(w)
	case kind == "events" && get:
		e.streamEvents(w, r)
	case kind == "containers":
		e.routeContainer(w, r, rest)
	case kind == "images":
		e.routeImage(w, r, rest)
	case kind == "distribution" && get:
		e.distribution(w, strings.TrimSuffix(rest, "/json"))
	case kind == "networks":
		e.routeNetwork(w, r, rest)
	case kind == "volumes":
		e.routeVolume(w, r, rest)
	default:
		e.notSimulated(w, r)
	}
}

// notSimulated responds with 501 and explains that the engine is simulated.
func (e *Engine) notSimulated(w http.ResponseWriter, r *http.Request) {
	fail(w, http.StatusNotImplemented, fmt.Sprintf(
		"%s %s: engine %s is simulated, runs no programs and cannot do that; use a real Docker Engine", r.Method, r.URL.Path, e.cfg.Name))
}

// pause waits for d; it returns false if ctx is done first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		fail(w, http.StatusInternalServerError, err.Error())
		return
	}
	writeRaw(w, status, append(body, '\n'))
}

func writeRaw(w http.ResponseWriter, status int, body []byte) {
	h := w.Header()
	h["Content-Type"] = []string{"application/json"}
	h["Content-Length"] = []string{strconv.Itoa(len(body))}
	w.WriteHeader(status)
	_, _ = w.Write(body) // errors only mean that the client has disconnected
}

func fail(w http.ResponseWriter, status int, message string) {
	writeJSON(w, status, map[string]string{"message": message})
}

// readBody decodes a JSON body. It returns false after it has responded with an error.
func readBody(w http.ResponseWriter, r *http.Request, into any) bool {
	if err := json.NewDecoder(r.Body).Decode(into); err != nil {
		fail(w, http.StatusBadRequest, "request body: "+err.Error())
		return false
	}
	return true
}
