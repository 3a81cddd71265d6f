// Package nodes implements discovery with a fixed list from the command line.
package nodes

import (
	"context"
	"errors"

	"github.com/skep/skep/internal/standalone/discovery"
)

// Backend is a fixed list of addresses.
type Backend struct {
	entries discovery.Entries
}

var _ discovery.Backend = (*Backend)(nil)

// New parses a comma-separated list of addresses and address ranges. It must not be empty.
func New(list string) (*Backend, error) {
	entries, err := discovery.ParseEntries(list)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, errors.New("the list of engines is empty: use comma-separated addresses, as in 10.0.0.1:2375,10.0.0.2:2375")
	}
	return &Backend{entries: entries}, nil
}

// Watch implements [discovery.Backend]: it sends one list and no errors.
func (b *Backend) Watch(ctx context.Context) <-chan discovery.Update {
	updates := make(chan discovery.Update, 1)
	updates <- discovery.Update{Entries: b.entries}
	context.AfterFunc(ctx, func() { close(updates) })
	return updates
}

// Register implements [discovery.Backend]. The list is fixed.
func (b *Backend) Register(context.Context, string) error { return discovery.ErrNotImplemented }

// Deregister implements [discovery.Backend].
func (b *Backend) Deregister(context.Context, string) error { return discovery.ErrNotImplemented }
