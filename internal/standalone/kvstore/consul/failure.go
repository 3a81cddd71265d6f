package consul

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/consul/api"
)

// errClosed is returned by all methods after Close.
var errClosed = errdefs.ErrUnavailable.WithMessage("consul: this connection is closed: open another")

// failure is an error with a message for users, its errdefs class and its cause.
type failure struct {
	message string
	causes  []error
}

func (f *failure) Error() string   { return f.message }
func (f *failure) Unwrap() []error { return f.causes }

// explain wraps an error that occurred while doing something. ctx is the caller's context, not the
// one with the request's timeout.
func (s *Store) explain(ctx context.Context, doing string, err error) error {
	if s.ctx.Err() != nil {
		return errClosed
	}
	if ctx.Err() != nil {
		return fmt.Errorf("consul: %s: %w", doing, context.Cause(ctx))
	}
	var status api.StatusError
	switch {
	case errors.As(err, &status) && status.Code == 403:
		return &failure{
			fmt.Sprintf("consul at %s does not permit to %s (%s): set CONSUL_HTTP_TOKEN to a token with key:write and session:write", s.endpoint, doing, oneLine(status.Body)),
			[]error{errdefs.ErrPermissionDenied, err},
		}
	case errors.As(err, &status):
		return &failure{
			fmt.Sprintf("consul at %s failed to %s: HTTP status %d: %s", s.endpoint, doing, status.Code, oneLine(status.Body)),
			[]error{errdefs.ErrUnavailable, err},
		}
	case errors.Is(err, context.DeadlineExceeded):
		return &failure{
			fmt.Sprintf("consul at %s did not answer in time when asked to %s: check that it has a leader and is not overloaded", s.endpoint, doing),
			[]error{errdefs.ErrUnavailable, err},
		}
	}
	return &failure{
		fmt.Sprintf("consul at %s cannot be asked to %s: %s: check the address and that the agent runs", s.endpoint, doing, oneLine(err.Error())),
		[]error{errdefs.ErrUnavailable, err},
	}
}

// oneLine shortens text from Consul and removes line breaks.
func oneLine(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > 300 {
		text = strings.ToValidUTF8(text[:300], "") + "..."
	}
	if text == "" {
		return "no reason given"
	}
	return text
}
