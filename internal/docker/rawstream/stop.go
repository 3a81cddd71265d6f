package rawstream

import (
	"context"
	"net/http"
)

type stopKey struct{}

// WithStop returns a context for requests of a server. stop is done when the server's streams must
// end.
func WithStop(ctx, stop context.Context) context.Context {
	return context.WithValue(ctx, stopKey{}, stop)
}

// StopOf returns the context that is done when the server of a request wants its streams to end. The
// request's own context is unsuitable for a hijacked connection: it ends at the first end of input,
// while attached clients often close their input long before they have read all output.
func StopOf(r *http.Request) context.Context {
	if stop, ok := r.Context().Value(stopKey{}).(context.Context); ok {
		return stop
	}
	return context.WithoutCancel(r.Context())
}
