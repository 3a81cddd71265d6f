package simengine

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// state is the state of a container, as in lists.
type state string

const (
	created state = "created"
	running state = "running"
	paused  state = "paused"
	exited  state = "exited"
)

// container is guarded by the mu of its engine.
type container struct {
	id, name     string
	image        string // as in the create request
	imageID      string
	config, host json.RawMessage // as in the create request
	labels       map[string]string
	path         string
	args         []string
	tty          bool
	autoRemove   bool
	restarts     bool // restarted when its engine starts
	ports        []port

	state                      state
	health                     string // of the health check; empty without one
	exitCode                   int
	oomKilled                  bool
	created, started, finished time.Time
	// waiters receive the exit code when their condition is met; each channel has a buffer of one.
	waiters map[chan int]waitCondition

	body             json.RawMessage // of the create request
	networks, mounts json.RawMessage // as given to AddContainer; nil means the default network, and no mounts
	statusText       string          // as given to AddContainer
	extra            map[string]any  // additional fields in lists
}

// alive reports whether the container has its simulated process.
func (c *container) alive() bool { return c.state == running || c.state == paused }

// Shared by the initial containers.
var (
	seedConfig = json.RawMessage(`{"Hostname":"sim","Image":"busybox:latest","Cmd":["sleep","infinity"],"Env":["PATH=/bin"],"Labels":{"app":"sim","tier":"web"},"ExposedPorts":{"80/tcp":{}}}`)
	seedHost   = json.RawMessage(`{"Memory":67108864,"NanoCpus":0,"CpuShares":0,"NetworkMode":"bridge","IpcMode":"private","PidMode":"","PortBindings":{},"RestartPolicy":{"Name":"no","MaximumRetryCount":0},"LogConfig":{"Type":"json-file","Config":{}}}`)
	seedLabels = map[string]string{"app": "sim", "tier": "web"}
	seedArgs   = []string{"infinity"}
)

// addContainer adds c; mu must be held, or the engine not shared yet.
func (e *Engine) addContainer(c *container) {
	e.containers[c.id] = c
	e.names[c.name] = c
	e.ordered = append(e.ordered, c)
}

// find returns the container with this ID, name or ID prefix.
func (e *Engine) find(ref string) (*container, error) {
	ref = strings.TrimPrefix(ref, "/")
	if c := e.containers[ref]; c != nil {
		return c, nil
	}
	if c := e.names[ref]; c != nil {
		return c, nil
	}
	var found *container
	for id, c := range e.containers {
		if ref != "" && strings.HasPrefix(id, ref) {
			if found != nil {
				return nil, &httpError{http.StatusBadRequest, fmt.Sprintf("Multiple IDs found with provided prefix: %s", ref)}
			}
			found = c
		}
	}
	if found == nil {
		return nil, &httpError{http.StatusNotFound, "No such container: " + ref}
	}
	return found, nil
}

// httpError is an error with its HTTP status.
type httpError struct {
	status  int
	message string
}

func (f *httpError) Error() string { return f.message }

func writeError(w http.ResponseWriter, err error) {
	if f, ok := err.(*httpError); ok {
		fail(w, f.status, f.message)
		return
	}
	fail(w, http.StatusInternalServerError, err.Error())
}

func (e *Engine) routeContainer(w http.ResponseWriter, r *http.Request, rest string) {
	ref, verb, _ := strings.Cut(rest, "/")
	get := r.Method == http.MethodGet
	switch {
	case get && rest == "json":
		e.listContainers(w, r)
	case r.Method == http.MethodPost && rest == "create":
		e.createContainer(w, r)
	case r.Method == http.MethodPost && rest == "prune":
		e.pruneContainers(w)
	case get && verb == "json":
		e.inspectContainer(w, ref)
	case get && verb == "logs":
		e.logs(w, r, ref)
	case r.Method == http.MethodPost && verb == "wait":
		e.wait(w, r, ref)
	case r.Method == http.MethodPost && verb == "attach":
		e.attach(w, r, ref)
	case r.Method == http.MethodDelete && verb == "":
		e.removeContainer(w, r, ref)
	case r.Method == http.MethodPost && verb != "":
		e.changeContainer(w, r, ref, verb)
	default:
		e.notSimulated(w, r)
	}
}

// changeContainer handles the requests that change a container's state. It responds with 304 if the
// container is already in that state.
func (e *Engine) changeContainer(w http.ResponseWriter, r *http.Request, ref, verb string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c, err := e.find(ref)
	if err != nil {
		writeError(w, err)
		return
	}
	alive := c.alive()
	conflict := func(what string) { fail(w, http.StatusConflict, "Container "+c.id+" is "+what) }
	switch verb {
	case "start":
		if alive {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		if err := e.start(c); err != nil {
			writeError(w, err)
			return
		}
	case "stop":
		if !alive {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		e.stop(c)
	case "kill":
		if !alive {
			conflict("not running")
			return
		}
		number, deadly := signalOf(r.URL.Query().Get("signal"))
		e.signal(c, number)
		if deadly > 0 {
			e.stopped(c, 128+deadly)
		}
	case "restart":
		if alive {
			removed := c.autoRemove
			c.autoRemove = false // a restart does not count as exit
			e.signal(c, "15")
			e.stopped(c, 137)
			c.autoRemove = removed
		}
		if err := e.start(c); err != nil {
			writeError(w, err)
			return
		}
		e.emitContainer(c, "restart", nil)
	case "pause":
		if c.state != running {
			conflict("not running")
			return
		}
		c.state = paused
		e.emitContainer(c, "pause", nil)
	case "unpause":
		if c.state != paused {
			conflict("not paused")
			return
		}
		c.state = running
		e.emitContainer(c, "unpause", nil)
	case "rename":
		if err := e.rename(c, strings.TrimPrefix(r.URL.Query().Get("name"), "/")); err != nil {
			writeError(w, err)
			return
		}
	default:
		e.notSimulated(w, r)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// signalOf returns a signal's name as in events, and its number if it ends a container's process, or
// 0 otherwise.
func signalOf(s string) (name string, fatal int) {
	s = strings.TrimPrefix(strings.ToUpper(s), "SIG")
	if s == "" {
		s = "KILL"
	}
	for name, number := range map[string]int{"KILL": 9, "TERM": 15, "INT": 2, "QUIT": 3, "HUP": 1} {
		if told := strconv.Itoa(number); s == name || s == told {
			return told, number
		}
	}
	return s, 0
}

func (e *Engine) signal(c *container, number string) {
	e.emitContainer(c, "kill", map[string]string{"signal": number})
}

// start starts the container; mu must be held. The commands true and false exit at once, so that
// clients can observe a container that ends by itself.
func (e *Engine) start(c *container) error {
	if err := e.allocatePorts(c); err != nil {
		return err
	}
	c.state, c.started, c.exitCode = running, time.Now().UTC(), 0
	e.emitContainer(c, "start", nil)
	c.wake(untilStarted)
	switch c.path {
	case "true", "/bin/true":
		e.stopped(c, 0)
	case "false", "/bin/false":
		e.stopped(c, 1)
	}
	return nil
}

// stop stops a running container; mu must be held.
func (e *Engine) stop(c *container) {
	e.signal(c, "15")
	e.stopped(c, 137)
	e.emitContainer(c, "stop", nil)
}

// stopped ends the container's simulated process; mu must be held.
func (e *Engine) stopped(c *container, code int) {
	c.state, c.exitCode, c.finished = exited, code, time.Now().UTC()
	e.emitContainer(c, "die", map[string]string{"exitCode": strconv.Itoa(code)})
	c.wake(untilNotRunning, untilNextExit)
	if c.autoRemove {
		e.drop(c)
	}
}

func (e *Engine) rename(c *container, name string) error {
	switch other := e.names[name]; {
	case name == "":
		return &httpError{http.StatusBadRequest, "Neither old nor new names may be empty"}
	case !containerName.MatchString(name):
		return badName(name)
	case other != nil && other != c:
		return &httpError{http.StatusConflict, fmt.Sprintf("Conflict. The container name %q is already in use by container %q.", "/"+name, other.id)}
	}
	old := c.name
	delete(e.names, old)
	c.name = name
	e.names[name] = c
	e.emitContainer(c, "rename", map[string]string{"oldName": "/" + old})
	return nil
}

func (e *Engine) removeContainer(w http.ResponseWriter, r *http.Request, ref string) {
	force, _ := strconv.ParseBool(r.URL.Query().Get("force"))
	e.mu.Lock()
	defer e.mu.Unlock()
	c, err := e.find(ref)
	if err != nil {
		writeError(w, err)
		return
	}
	if c.alive() {
		if !force {
			fail(w, http.StatusConflict, fmt.Sprintf("cannot remove container %q: container is %s: stop the container before removing or force remove", "/"+c.name, c.state))
			return
		}
		c.autoRemove = false
		e.signal(c, "9")
		e.stopped(c, 137)
	}
	e.drop(c)
	w.WriteHeader(http.StatusNoContent)
}

// drop removes a container; mu must be held.
func (e *Engine) drop(c *container) {
	e.dropSilently(c)
	e.emitContainer(c, "destroy", nil)
	c.wake(untilNotRunning, untilNextExit, untilRemoved)
}

// dropSilently removes a container without an event.
func (e *Engine) dropSilently(c *container) {
	delete(e.containers, c.id)
	if e.names[c.name] == c {
		delete(e.names, c.name)
	}
	for i := len(e.ordered) - 1; i >= 0; i-- {
		if e.ordered[i] == c {
			e.ordered[i] = nil
			e.removed++
			break
		}
	}
	if e.removed > 64 && e.removed > len(e.containers) {
		kept := make([]*container, 0, len(e.containers))
		for _, other := range e.ordered {
			if other != nil {
				kept = append(kept, other)
			}
		}
		e.ordered, e.removed = kept, 0
	}
}

// pruneContainers removes all stopped containers.
func (e *Engine) pruneContainers(w http.ResponseWriter) {
	e.mu.Lock()
	defer e.mu.Unlock()
	gone := []string{}
	for _, c := range slices.Clone(e.ordered) {
		if c != nil && !c.alive() {
			gone = append(gone, c.id)
			e.drop(c)
		}
	}
	writeJSON(w, http.StatusOK, map[string]any{"ContainersDeleted": gone, "SpaceReclaimed": 100 * len(gone)})
}
