package engineproxy

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/swarm/node"
)

// enginePingWait is how long the ping of a manager waits for its own engine.
const enginePingWait = 750 * time.Millisecond

// ping returns the engine's response with the state of skep's swarm in place of the
// engine's own. A manager, also a locked one, responds without an engine that hangs: clients send
// no other request before.
func (p *Proxy) ping(w http.ResponseWriter, r *http.Request) error {
	if p.servesAllEngines() {
		p.awaitEngines(r)
	}
	ctx := r.Context()
	if p.swarm.Manages() || p.node.Local().State == node.Locked {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, enginePingWait, errFrozen)
		defer cancel()
	}
	responsive, stop := p.engine.whileResponsive(ctx)
	defer stop()
	resp, err := p.askOwn(p.engine.outgoing(r.WithContext(responsive)))
	switch {
	case err != nil && errors.Is(context.Cause(ctx), errFrozen):
		p.pingWithoutEngine(w)
		return nil
	case err != nil:
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		p.lastPing.Store(new(resp.Header.Clone()))
	}
	resp.Header.Set("Swarm", p.swarm.Status())
	rawstream.Relay(w, resp)
	return nil
}

// pingWithoutEngine repeats what the engine last said about itself, such as which builder clients should use.
func (p *Proxy) pingWithoutEngine(w http.ResponseWriter) {
	if last := p.lastPing.Load(); last != nil {
		maps.Copy(w.Header(), rawstream.EndToEnd(last.Clone()))
		w.Header().Del("Content-Length")
		w.Header().Del("Date")
	}
	w.Header().Set("Api-Version", p.apiVersion().String())
	w.Header().Set("Ostype", "linux")
	w.Header().Set("Swarm", p.swarm.Status())
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "OK") // an error means that the client is gone
}
