package swarmapi

import (
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/notify"
	"github.com/skep/skep/internal/swarm/api/notify/receiver"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/resource"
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
	return notify.Queues(view), nil
}

// addReceiver stores a receiver that accepts a test message, and returns its name. It may exist already.
func addReceiver(c call, view *store.View, r *http.Request) (any, error) {
	var added receiver.Receiver
	if err := readBody(r, &added); err != nil {
		return nil, err
	}
	if err := sendTest(c, view, added); err != nil {
		return nil, err
	}
	all := notify.Receivers(view)
	kind, _, _ := added.Parse() // it has passed the test
	name := kind
	for i := 2; all[name].URL != "" && all[name] != added; i++ {
		name = fmt.Sprint(kind, "-", i)
	}
	all[name] = added
	dockerapi.Identify(c.ctx, "", name)
	return name, resource.ReplacePrivate(c.ctx, c.control, notify.SecretName, view.Secrets.ByName(notify.SecretName), all)
}

func removeReceiver(c call, view *store.View, _ *http.Request) (any, error) {
	all := notify.Receivers(view)
	delete(all, c.ref)
	return nil, resource.ReplacePrivate(c.ctx, c.control, notify.SecretName, view.Secrets.ByName(notify.SecretName), all)
}

func testReceiver(c call, view *store.View, _ *http.Request) (any, error) {
	return nil, sendTest(c, view, notify.Receivers(view)[c.ref])
}

func sendTest(c call, view *store.View, to receiver.Receiver) error {
	if err := receiver.Send(c.ctx, to, notify.Message(view, "Test: this swarm reports its faults here.")); err != nil {
		return dockerapi.Invalid("cannot send the test message: %v", err)
	}
	return nil
}
