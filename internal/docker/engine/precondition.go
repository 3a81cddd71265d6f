package engine

import (
	"context"
	"net/http"

	"github.com/containerd/errdefs"
)

type preconditionKey struct{}

// WithPrecondition returns a context with which check is called before each write request to an engine.
// If check returns an error, the request is not sent. It is used by managers that may lose
// leadership between receiving a request and executing it.
func WithPrecondition(ctx context.Context, check func() error) context.Context {
	return context.WithValue(ctx, preconditionKey{}, check)
}

// mayChange reports whether requests with this method may change something.
func mayChange(method string) bool { return method != http.MethodGet && method != http.MethodHead }

func checkPrecondition(ctx context.Context, method string) error {
	check, ok := ctx.Value(preconditionKey{}).(func() error)
	if !ok || !mayChange(method) {
		return nil
	}
	if err := check(); err != nil {
		return errdefs.ErrUnavailable.WithMessage("nothing was sent to the engine: " + err.Error() + "; try again")
	}
	return nil
}
