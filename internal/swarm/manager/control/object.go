package control

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// get returns an object by its full ID.
func get[T store.Object](t interface{ Get(id string) T }, kind, id string) (T, error) {
	var none T
	if id == "" {
		return none, invalid("the ID of the %s must be provided", kind)
	}
	o := t.Get(id)
	if any(o) == any(none) {
		return none, status.Errorf(codes.NotFound, "%s %s not found", kind, id)
	}
	return o, nil
}

// getCurrent returns an object that is to be changed, or an error if its version has changed.
func getCurrent[T store.Object](t interface{ Get(id string) T }, kind, id string, version *swarmv1.Version) (T, error) {
	o, err := get(t, kind, id)
	if err != nil {
		return o, err
	}
	if version == nil {
		return o, invalid("the version of the %s must be provided", kind)
	}
	if version.GetIndex() != o.GetMeta().GetVersion().GetIndex() {
		return o, errOutOfSequence
	}
	return o, nil
}

// create stores a new object. Its name must not be in use.
func (s *Server) create(ctx context.Context, o store.Object, kind, name string) error {
	return s.update(ctx, func(tx *store.Tx) error { return create(tx, o, kind, name) })
}

func create(tx *store.Tx, o store.Object, kind, name string) error {
	if err := validate.Size(nil, o); err != nil {
		return err
	}
	err := tx.Create(o)
	if errors.Is(err, store.ErrNameConflict) {
		return status.Errorf(codes.AlreadyExists, "%s %s already exists", kind, name)
	}
	return err
}

// replace stores an object that a user has changed.
func replace(tx *store.Tx, old, o store.Object) error {
	if err := validate.Size(old, o); err != nil {
		return err
	}
	return tx.Update(o)
}

// checkUnused returns an error if a service refers to the object.
func checkUnused(kind, name string, services iter.Seq[*swarmv1.Service]) error {
	var names []string
	for service := range services {
		names = append(names, service.GetSpec().GetAnnotations().GetName())
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	noun := "service"
	if len(names) > 1 {
		noun = "services"
	}
	return invalid("%s '%s' is in use by the following %s: %s", kind, name, noun, strings.Join(names, ", "))
}

// withLabels returns a copy of a with other labels.
func withLabels(a *swarmv1.Annotations, labels map[string]string) *swarmv1.Annotations {
	a = swarmv1.Shallow(a)
	a.Labels = maps.Clone(labels)
	return a
}
