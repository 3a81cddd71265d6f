package engineproxy

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawstream"
)

// forwardToEngine forwards a request to the engine.
func (f *Proxy) forwardToEngine(w http.ResponseWriter, r *http.Request) error {
	if r.ContentLength != 0 {
		// Engines respond to some requests, such as image loads, while they still read
		// them. An error is ignored: writers without full duplex, such as those of
		// HTTP/2, do not need it.
		_ = http.NewResponseController(w).EnableFullDuplex()
	}
	release, err := f.ensureNetworks(r)
	defer release()
	if err == nil {
		err = f.exchange(w, r)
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
func (f *Proxy) exchange(w http.ResponseWriter, r *http.Request) error {
	stop := rawstream.StopOf(r)
	conn, err := f.engine.dial(stop)
	if err != nil {
		return err
	}
	defer conn.Close()
	q := newEngineRequest(w, r, conn)
	out := f.engine.outgoing(r)
	f.convertVersion(out)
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
		return f.engine.explain(stop, err)
	}
	f.engine.recordVersion(resp)
	f.setVersion(resp)
	if resp.StatusCode == http.StatusSwitchingProtocols && !stream {
		return fmt.Errorf("the engine at %s responded with %s to a request that is not an upgrade", f.engine.address, resp.Status)
	}
	if rawstream.Begins(resp) {
		<-q.sent
		return splice(w, r, resp, conn, reader)
	}
	defer resp.Body.Close()
	if stream {
		close(q.ordinary)
	}
	copyResponse(w, resp)
	return nil
}

// mayBecomeStream reports whether the connection of a request may be upgraded to a raw
// stream. Clients request that with a header; old clients use attach and exec without
// one.
func mayBecomeStream(r *http.Request) bool {
	for _, list := range r.Header.Values("Connection") {
		for name := range strings.SplitSeq(list, ",") {
			if strings.EqualFold(strings.TrimSpace(name), "upgrade") {
				return true
			}
		}
	}
	_, path, _ := apiversion.CutPath(r.URL.Path)
	return r.Method == http.MethodPost &&
		(strings.HasPrefix(path, "/containers/") && strings.HasSuffix(path, "/attach") ||
			strings.HasPrefix(path, "/exec/") && strings.HasSuffix(path, "/start"))
}

// copyResponse streams the engine's response to the client.
func copyResponse(w http.ResponseWriter, resp *http.Response) {
	header := w.Header()
	maps.Copy(header, rawstream.EndToEnd(resp.Header))
	rawstream.CopyResponse(w, resp, resp.Body)
	for name, values := range resp.Trailer {
		header[http.TrailerPrefix+name] = values
	}
}
