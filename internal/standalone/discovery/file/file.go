// Package file implements discovery with a text file that has one address or address range per line.
// The file is read when it changes and at each heartbeat.
//
// Removing an engine hides its containers, so the package avoids accidental removals. A file that is
// unreadable or completely empty (as a shell leaves it before it writes) does not change the list.
// While it has invalid lines, engines are added but not removed. Each of these errors is reported
// until it is corrected.
package file

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/skep/skep/internal/standalone/discovery"
)

// Backend is discovery with one file.
type Backend struct {
	path      string
	heartbeat time.Duration
	logger    *slog.Logger
	notify    func() (notifications, error) // replaced in tests
}

var _ discovery.Backend = (*Backend)(nil)

// New returns the backend for the file at path, which need not exist yet.
func New(path string, opts discovery.Options) (*Backend, error) {
	if path == "" {
		return nil, errors.New("the path of the list of engines is missing: use three slashes, as in file:///etc/skep/engines")
	}
	opts = opts.WithDefaults()
	return &Backend{
		path:      filepath.Clean(path),
		heartbeat: opts.Heartbeat,
		logger:    opts.Logger,
		notify:    watchFiles,
	}, nil
}

// Watch implements [discovery.Backend].
func (b *Backend) Watch(ctx context.Context) <-chan discovery.Update {
	w := &watch{Backend: b, updates: make(chan discovery.Update)}
	go w.run(ctx)
	return w.updates
}

// Register implements [discovery.Backend]. skep never writes the file.
func (b *Backend) Register(context.Context, string) error { return discovery.ErrNotImplemented }

// Deregister implements [discovery.Backend].
func (b *Backend) Deregister(context.Context, string) error { return discovery.ErrNotImplemented }
