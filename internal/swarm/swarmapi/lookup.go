package swarmapi

import (
	"fmt"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// notFound is the error for a missing object. Clients recognize it by its text.
type notFound struct{ kind, ref string }

func (e notFound) Error() string { return fmt.Sprintf("%s %s not found", e.kind, e.ref) }
func (notFound) Unwrap() error   { return errdefs.ErrNotFound }

// lookup finds one object as engines do: by full ID, then by exact name, then by ID
// prefix.
type lookup[T interface{ GetId() string }] struct {
	kind             string
	name             func(T) string // for the audit log; nil if the objects cannot be changed
	get              func(id string) (T, error)
	byName, byPrefix func(string) ([]T, error)
}

// find returns the object that a call refers to.
func (l lookup[T]) find(c call) (T, error) {
	found, err := l.resolve(c.ref)
	if err == nil && l.name != nil {
		dockerapi.Identify(c.ctx, found.GetId(), l.name(found))
	}
	return found, err
}

func (l lookup[T]) resolve(ref string) (T, error) {
	found, err := l.get(ref)
	if status.Code(err) != codes.NotFound {
		return found, err
	}
	var none T
	for _, by := range []func(string) ([]T, error){l.byName, l.byPrefix} {
		all, err := by(ref)
		switch {
		case err != nil:
			return none, err
		case len(all) == 1:
			return all[0], nil
		case len(all) > 1:
			return none, dockerapi.Invalid("%s %s is ambiguous (%d matches found)", l.kind, ref, len(all))
		}
	}
	return none, notFound{l.kind, ref}
}
