package engineproxy

import (
	"bufio"
	"context"
	"fmt"
	"net/http"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawstream"
)

// forwardToEngine forwards a request to the engine.
func (p *Proxy) forwardToEngine(w http.ResponseWriter, r *http.Request) error {
	if container, ok := forwardedContainer(r); ok {
		return p.forwardPort(w, r, container)
	}
	if r.ContentLength != 0 {
		// Engines respond to some requests, such as image loads, while they still read
		// them. An error is ignored: writers without full duplex, such as those of
		// HTTP/2, do not need it.
		_ = http.NewResponseController(w).EnableFullDuplex()
	}
	release, err := p.ensureNetworks(r)
	defer release()
	if err == nil {
		err = p.refuseStart(r)
	}
	if err == nil {
		defer p.awaitThaw(r)()
		err = p.exchange(w, p.withEngineNetwork(r))
	}
	if err != nil {
		// The context without cancellation is used because a client that has closed its
		// write side is still connected.
		dockerapi.WriteError(w, r.WithContext(context.WithoutCancel(r.Context())), err)
	}
	return nil
}

// exchange sends a request to the engine on a new connection and streams the response to
// the client. It returns an error only if nothing has been written to w.
func (p *Proxy) exchange(w http.ResponseWriter, r *http.Request) error {
	stop := rawstream.StopOf(r)
	conn, err := p.engine.dial(stop)
	if err != nil {
		return err
	}
	defer conn.Close()
	q := newEngineRequest(w, r, conn)
	out := p.engine.outgoing(r)
	p.convertVersion(out)
	go q.send(out)
	defer q.end()
	stream := mayBecomeStream(r)
	if stream {
		defer context.AfterFunc(stop, q.abort)()
	} else {
		close(q.ordinary)
	}
	reader := bufio.NewReader(q)
	resp, err := http.ReadResponse(reader, r)
	if err != nil {
		return p.engine.explain(stop, err)
	}
	p.engine.recordVersion(resp)
	p.setVersion(resp)
	if resp.StatusCode == http.StatusSwitchingProtocols && !stream {
		return fmt.Errorf("the engine at %s responded with %s to a request that is not an upgrade", p.engine.address, resp.Status)
	}
	if rawstream.Begins(resp) {
		<-q.sent
		return rawstream.Serve(stop, w, resp, conn, reader)
	}
	defer resp.Body.Close()
	if stream {
		close(q.ordinary)
	}
	rawstream.Relay(w, resp)
	if resp.ContentLength < 0 && stop.Err() != nil && r.Context().Err() != nil {
		// The server is stopping, so the engine has ended a stream such as logs as if it were complete.
		panic(http.ErrAbortHandler)
	}
	return nil
}

// mayBecomeStream reports whether the connection of a request may be upgraded to a raw
// stream. Clients request that with a header; old clients use attach and exec without
// one.
func mayBecomeStream(r *http.Request) bool {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	return r.Method == http.MethodPost && execStartPath.MatchString(path) || rawstream.Requested(r, path)
}
