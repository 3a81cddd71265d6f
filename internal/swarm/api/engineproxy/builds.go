package engineproxy

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// A client must see the effect of a completed request in the next request to all engines.
// The handler of all engines ensures this for the requests that it handles; this file
// does for builds, which bypass it.

// mayCreateImages reports whether a request may create images on the engine.
func mayCreateImages(method, path string) bool {
	return method == http.MethodPost && (path == "/build" || path == "/session" || path == "/grpc")
}

// trackBuild makes the handler of all engines read this engine's images again before each
// response that depends on images, until done is called.
func (p *Proxy) trackBuild(ctx context.Context) (done func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	path := dockerapi.UntrackedBuildPath + "?node=" + url.QueryEscape(p.node.Local().NodeID)
	resp, err := p.askAll(ctx, http.MethodPost, path) //nolint:bodyclose // done closes it
	if err != nil {
		cancel()
		return func() {}
	}
	return func() {
		cancel()
		_, _ = io.Copy(io.Discard, resp.Body) // returns when the handler has returned
		resp.Body.Close()
	}
}

func (p *Proxy) askAll(ctx context.Context, method, path string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://engines"+path, http.NoBody)
	if err != nil {
		return nil, err
	}
	return handlerTransport{p.allEngines}.RoundTrip(r)
}
