package swarmapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
)

// notFound is the error for a missing object. Clients recognize it by its text.
type notFound struct{ kind, ref string }

func (e notFound) Error() string { return fmt.Sprintf("%s %s not found", e.kind, e.ref) }
func (notFound) Unwrap() error   { return errdefs.ErrNotFound }

// lookup finds one object as engines do: by full ID, then by exact name, then by ID
// prefix.
type lookup[T interface{ GetId() string }] struct {
	kind string
	name func(T) string // for the audit log; nil if the objects cannot be changed
	get  func(id string) (T, error)
	list func(names, idPrefixes []string) ([]T, error)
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
	all, err := l.list([]string{ref}, nil)
	if err == nil && len(all) == 0 {
		all, err = l.list(nil, []string{ref})
	}
	switch {
	case err != nil:
		return none, err
	case len(all) == 1:
		return all[0], nil
	case len(all) > 1:
		return none, dockerapi.Invalid("%s %s is ambiguous (%d matches found)", l.kind, ref, len(all))
	}
	return none, notFound{l.kind, ref}
}

// FindService returns the service with an ID, a name, or a unique prefix of an ID.
func FindService(ctx context.Context, control swarmv1.ControlClient, ref string) (*swarmv1.Service, error) {
	return findService(call{ctx: ctx, control: control, ref: ref})
}

// FindTask returns the task with an ID, a name, or a unique prefix of an ID.
func FindTask(ctx context.Context, control swarmv1.ControlClient, ref string) (*swarmv1.Task, error) {
	return findTask(call{ctx: ctx, control: control, ref: ref})
}

// managerHandler handles a request with a manager's API.
type managerHandler = func(call, http.ResponseWriter, *http.Request) error

// inspect returns the handler that responds with the object that a call refers to.
func inspect[T, A any](find func(call) (T, error), toAPI func(T) A) managerHandler {
	return func(c call, w http.ResponseWriter, _ *http.Request) error {
		found, err := find(c)
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, toAPI(found))
	}
}
