package discovery

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/containerd/errdefs"
)

// Defaults that [Options.WithDefaults] sets.
const (
	DefaultHeartbeat = 60 * time.Second
	DefaultTTL       = 180 * time.Second
)

// ErrNotImplemented is returned by Register and Deregister of backends whose list is maintained by
// hand.
var ErrNotImplemented = errdefs.ErrNotImplemented.WithMessage("not implemented in this discovery service")

// Backend is a source of engine addresses. Its methods are safe for concurrent use.
type Backend interface {
	// Watch sends the full list immediately and after every change, and errors as they occur. When
	// ctx is done, it closes the channel and ends all its goroutines. A slow reader may miss
	// intermediate lists, but never the latest. Calls are independent.
	Watch(ctx context.Context) <-chan Update

	// Register announces addr for Options.TTL. Call it again every Options.Heartbeat. It may return
	// ErrNotImplemented.
	Register(ctx context.Context, addr string) error

	// Deregister withdraws an address that this Backend has announced, instead of waiting for its
	// TTL. An unknown address is not an error. It may return ErrNotImplemented.
	Deregister(ctx context.Context, addr string) error
}

// Update is either a new list or an error. After an error the previous list remains valid: a source
// that cannot be read never removes engines.
type Update struct {
	// Entries is the full list if Err is nil; it may be empty. The receiver may keep the slice, but
	// must not modify it.
	Entries Entries
	Err     error
}

// Options are common to all backends. The zero value is usable.
type Options struct {
	// Heartbeat is the interval between polls of a source without change notifications, between
	// retries after an error, and between announcements.
	Heartbeat time.Duration

	// TTL is how long an announced address is listed after its last announcement.
	TTL time.Duration

	// Opts are the --discovery-opt flags. A backend ignores unknown ones.
	Opts map[string]string

	// Logger gets messages that are not errors of the list; nil discards.
	Logger *slog.Logger
}

// WithDefaults returns o with defaults for unset fields.
func (o Options) WithDefaults() Options {
	if o.Heartbeat <= 0 {
		o.Heartbeat = DefaultHeartbeat
	}
	if o.TTL <= 0 {
		o.TTL = DefaultTTL
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}

// Send blocks until u is sent on updates, or ctx is done.
func Send(ctx context.Context, updates chan<- Update, u Update) {
	select {
	case updates <- u:
	case <-ctx.Done():
	}
}
