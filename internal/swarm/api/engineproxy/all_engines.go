package engineproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
)

// SwarmEngine is the API of all engines of the swarm as one engine. Managers serve it.
type SwarmEngine interface {
	// Handler handles requests about containers, images, networks and volumes. Paths
	// include the API version.
	http.Handler
	// Ready waits a limited time until the engines are known. It must be called before
	// each request.
	Ready(context.Context)
	// APIVersion returns the newest API version that all engines support.
	APIVersion() apiversion.Version
	// Warnings returns warnings for docker info, such as the nodes whose engines are not included.
	Warnings() []string
}

// servesAllEngines reports whether requests apply to all engines, because this node is a manager.
func (p *Proxy) servesAllEngines() bool { return p.allEngines != nil && p.swarm.Manages() }

// checkAllEngines returns an error if a request must apply to all engines, and cannot. Pings pass, because clients
// do not show their errors.
func (p *Proxy) checkAllEngines(path string) error {
	if !p.onlyAll || p.servesAllEngines() || path == "/_ping" {
		return nil
	}
	return errdefs.ErrUnavailable.WithMessage("this socket shows all nodes (skep.socket=cluster), " +
		"and works only while this node is a swarm manager that has started and is not locked")
}

// isAboutAllEngines reports whether a path can refer to objects on any node. Builds and logins use
// this node's engine; images that it builds can be used from all nodes.
func isAboutAllEngines(path string) bool {
	for _, prefix := range []string{"/containers/", "/exec/", "/images/", "/networks", "/volumes"} {
		if strings.HasPrefix(path, prefix) {
			return true
		}
	}
	return path == "/commit" || path == "/system/df" || path == "/build/prune"
}

// forward handles requests in which the swarm's own objects have no part. On managers they
// go to all engines, on workers to this node's.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request) error {
	_, asked, _ := apiversion.CutPath(r.URL.Path)
	if err := refuseReadLabel(r, asked); err != nil {
		return err
	}
	switch {
	case !p.servesAllEngines():
		if err := p.refuseClusterVolumes(r); err != nil {
			return err
		}
		return p.forwardGuarded(w, r, asked)
	case !isAboutAllEngines(asked):
		if mayCreateImages(r.Method, asked) {
			return p.forwardBuild(w, r, asked)
		}
		return p.forwardToEngine(w, r)
	}
	p.allEngines.Ready(r.Context())
	p.allEngines.ServeHTTP(w, r)
	return nil
}

// ask sends a request to this node's engine or, on a manager, to all engines.
func (p *Proxy) ask(out *http.Request) (*http.Response, error) {
	if !p.servesAllEngines() {
		return p.engine.ask(out)
	}
	p.allEngines.Ready(out.Context())
	return handlerTransport{p.allEngines}.RoundTrip(out)
}

// handlerTransport is an http.RoundTripper that sends requests to a handler in this process.
type handlerTransport struct{ http.Handler }

// RoundTrip implements http.RoundTripper.
func (i handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	read, write := io.Pipe()
	a := &pipeResponse{header: http.Header{}, body: write, begun: make(chan struct{})}
	go func() {
		// The body must end with an error if the handler aborts, so that it does not look
		// complete.
		err := errBrokenOff
		defer func() {
			if fault := recover(); fault != nil && fault != http.ErrAbortHandler {
				err = fmt.Errorf("fault in a request: %v", fault)
			}
			a.WriteHeader(http.StatusOK)
			_ = write.CloseWithError(err)
		}()
		i.ServeHTTP(a, r)
		err = nil
	}()
	// This is not unbounded: handlers have timeouts of their own.
	<-a.begun
	return &http.Response{
		Status: http.StatusText(a.status), StatusCode: a.status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: a.sent, Body: read, ContentLength: -1, Request: r,
	}, nil
}

var errBrokenOff = errors.New("the handler aborted its response")

// pipeResponse is the response writer for a handler called by handlerTransport. Only the handler's
// goroutine may use it until begun is closed.
type pipeResponse struct {
	header, sent http.Header
	status       int
	body         *io.PipeWriter
	begun        chan struct{}
}

func (a *pipeResponse) Header() http.Header { return a.header }

func (a *pipeResponse) WriteHeader(status int) {
	if a.status != 0 || status < http.StatusOK {
		return
	}
	a.status, a.sent = status, a.header.Clone()
	close(a.begun)
}

func (a *pipeResponse) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	return a.body.Write(p)
}

// Flush starts the response. A pipe has no buffer to flush.
func (a *pipeResponse) Flush() { a.WriteHeader(http.StatusOK) }

// totalFields are the fields of /info that are totals of all engines. All others describe this
// node's engine.
var totalFields = []string{"Containers", "ContainersRunning", "ContainersPaused", "ContainersStopped", "Images", "NCPU", "MemTotal", "SystemStatus"}

// setTotals replaces the fields in totalFields by the totals of all engines.
func (p *Proxy) setTotals(r *http.Request, info *rawjson.Object) error {
	if !p.servesAllEngines() {
		return nil
	}
	resp, err := p.ask(p.engine.outgoing(r))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := engine.ReadBody(resp.Body)
	if err != nil {
		return err
	}
	all, err := rawjson.ParseObject(body)
	if err != nil {
		return err
	}
	for _, key := range totalFields {
		if value, ok := all.Get(key); ok {
			info.SetRaw(key, value)
		}
	}
	return nil
}

// warnings returns warnings about networks and about engines that are not included in the
// totals.
func (p *Proxy) warnings() []string {
	var all []string
	if p.examiner.Warnings != nil {
		for _, why := range p.examiner.Warnings() {
			all = append(all, "WARNING: "+why)
		}
	}
	if !p.servesAllEngines() {
		return all
	}
	for _, why := range p.allEngines.Warnings() {
		all = append(all, "WARNING: "+why)
	}
	return all
}
