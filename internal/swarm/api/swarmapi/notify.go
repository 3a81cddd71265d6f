package swarmapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/ops/notify"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// withReceivers returns a handler for admins, which gets the current state. It checks the name in the path, if any.
func (s *Router) withReceivers(h func(call, *store.View, *http.Request) (any, error)) dockerapi.Handler {
	return s.forAdmins(func(c call, w http.ResponseWriter, r *http.Request) error {
		view, err := c.node.CurrentView(c.ctx)
		if err != nil {
			return err
		}
		if _, exists := notify.Receivers(view)[c.ref]; c.ref != "" && !exists {
			return errdefs.ErrNotFound.WithMessage("no receiver has this name: see skep notify ls")
		}
		result, err := h(c, view, r)
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, result)
	})
}

func listReceivers(_ call, view *store.View, _ *http.Request) (any, error) {
	all := notify.Queues(view)
	for i := range all {
		all[i].Tested = time.Time{} // only the leader needs it
	}
	return all, nil
}

// addReceiver stores a receiver that accepts a test message, and returns its name. It may exist already.
func addReceiver(c call, view *store.View, r *http.Request) (any, error) {
	var added receiver.Receiver
	if err := managercall.ReadBody(r, &added); err != nil {
		return nil, err
	}
	test, err := sendTest(r.Context(), view, added)
	if err != nil {
		return nil, err
	}
	if len(test.Refused) > 0 {
		return nil, dockerapi.Invalid("the receiver was not added: %s", explainFailure(test.Refused))
	}
	added.LastTest = test
	kind, _, _ := added.Parse() // it has passed the test
	name := kind
	err = updateReceivers(r.Context(), c, func(all map[string]receiver.Receiver) {
		for i := 2; all[name].URL != "" && !all[name].IsSame(added); i++ {
			name = fmt.Sprint(kind, "-", i)
		}
		all[name] = added
	})
	dockerapi.Identify(c.ctx, "", name)
	return name, err
}

func removeReceiver(c call, _ *store.View, r *http.Request) (any, error) {
	return nil, updateReceivers(r.Context(), c, func(all map[string]receiver.Receiver) { delete(all, c.ref) })
}

// testReceiver sends a test message and stores the result. That ends the faults of the addresses that have accepted it,
// and makes the leader send waiting messages without a further pause.
func testReceiver(c call, view *store.View, r *http.Request) (any, error) {
	tested := notify.Receivers(view)[c.ref]
	test, err := sendTest(r.Context(), view, tested)
	if err != nil {
		return nil, err
	}
	tested.LastTest = test
	err = updateReceivers(r.Context(), c, func(all map[string]receiver.Receiver) {
		if all[c.ref].IsSame(tested) {
			all[c.ref] = tested
		}
	})
	if len(test.Refused) > 0 {
		return nil, dockerapi.Invalid("only some addresses have accepted the test message: %s", explainFailure(test.Refused))
	}
	if err != nil {
		return nil, fmt.Errorf("the test message was accepted, but the swarm cannot record that: %w", err)
	}
	return nil, nil
}

// sendTest may take up to receiver.MaxSendTime, which is longer than the context of a call lasts.
func sendTest(ctx context.Context, view *store.View, to receiver.Receiver) (receiver.Test, error) {
	refused, err := receiver.Send(ctx, to, notify.Message(view, "Test: this swarm reports its faults here."))
	if err != nil {
		return receiver.Test{}, dockerapi.Invalid("cannot send the test message: %s", explainFailure(err))
	}
	return receiver.Test{Time: time.Now().UTC(), Refused: refused}, nil
}

// explainFailure returns the text of an error of a test, with advice if addresses were refused only for now.
func explainFailure(err error) string {
	refused, _ := errors.AsType[receiver.Refusals](err)
	if slices.ContainsFunc(refused, func(r receiver.Refusal) bool { return r.IsTemporary }) {
		return err.Error() + "; try again in a few minutes"
	}
	return err.Error()
}

// updateReceivers changes the stored receivers. It reads them anew and has its own timeout, because a test may have taken minutes.
func updateReceivers(ctx context.Context, c call, change func(map[string]receiver.Receiver)) error {
	ctx, cancel := context.WithTimeout(ctx, managercall.Timeout)
	defer cancel()
	view, err := c.node.CurrentView(ctx)
	if err != nil {
		return err
	}
	control, err := c.node.Control(ctx)
	if err != nil {
		return err
	}
	all := notify.Receivers(view)
	change(all)
	return resource.ReplacePrivate(ctx, control, notify.SecretName, view.Secrets.ByName(notify.SecretName), all)
}
