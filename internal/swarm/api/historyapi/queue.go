package historyapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// ticket is the stored form of a history.Ticket. Its order and its times come from the store, so the clocks of clients
// and followers do not matter.
type ticket struct {
	User string
	// Order is the first version of the resource. The first renewal stores it.
	Order uint64

	resource *swarmv1.Resource
}

func (t *ticket) payload() *anypb.Any {
	value, _ := json.Marshal(t) // it has only strings and numbers
	return &anypb.Any{TypeUrl: "skep/json", Value: value}
}

func (t *ticket) renewedAt() time.Time { return t.resource.GetMeta().GetUpdatedAt().AsTime() }

func (t *ticket) summary() history.Ticket {
	return history.Ticket{ID: t.resource.GetId(), User: t.User, Time: t.resource.GetMeta().GetCreatedAt().AsTime()}
}

// enqueue adds a ticket to the end of the stack's queue.
func (h *stackHistory) enqueue(w http.ResponseWriter, _ *http.Request) error {
	if err := resource.Register(h.ctx, h.control, history.TicketKind); err != nil {
		return err
	}
	t := &ticket{User: userName(h.ctx)}
	made, err := h.control.CreateResource(h.ctx, &swarmv1.CreateResourceRequest{
		Annotations: &swarmv1.Annotations{Name: history.TicketKind + "/" + randomid.New(), Labels: h.inStack()},
		Kind:        history.TicketKind, Payload: t.payload(),
	})
	if err != nil {
		return err
	}
	t.resource = made.GetResource()
	return dockerapi.WriteJSON(w, http.StatusCreated, t.summary())
}

// keepQueued renews a ticket, removes the expired tickets ahead of it, and returns the remaining ones.
//
// If the renewal itself is late, the swarm may have had no leader, and the other clients could not renew either. Their
// tickets then get a new lease.
func (h *stackHistory) keepQueued(w http.ResponseWriter, _ *http.Request) error {
	own, ahead, err := h.findTicket()
	if err != nil {
		return err
	}
	previous := own.renewedAt()
	if err := h.renewTicket(own); err != nil {
		return err
	}
	now := own.renewedAt()
	remaining := []history.Ticket{}
	isLate := now.Sub(previous).Abs() > history.TicketLease/2
	for _, t := range ahead {
		if isLate {
			if err := h.renewTicket(t); err != nil {
				return err
			}
		}
		if now.Sub(t.renewedAt()).Abs() <= history.TicketLease {
			remaining = append(remaining, t.summary())
		} else if err := h.removeResource(t.resource); err != nil {
			return err
		}
	}
	return dockerapi.WriteJSON(w, http.StatusOK, remaining)
}

func (h *stackHistory) dequeue(http.ResponseWriter, *http.Request) error {
	own, _, err := h.findTicket()
	if err != nil {
		return err
	}
	return h.removeResource(own.resource)
}

// findTicket returns the ticket in the request's path, and the tickets ahead of it in their order.
func (h *stackHistory) findTicket() (own *ticket, ahead []*ticket, err error) {
	filters := &swarmv1.ListResourcesRequest_Filters{Kind: history.TicketKind, Labels: h.inStack()}
	found, err := h.control.ListResources(h.ctx, &swarmv1.ListResourcesRequest{Filters: filters})
	if err != nil {
		return nil, nil, err
	}
	var queue []*ticket
	for _, resource := range found.GetResources() {
		t := &ticket{resource: resource}
		if err := json.Unmarshal(resource.GetPayload().GetValue(), t); err != nil {
			return nil, nil, fmt.Errorf("decode %s: %w", resource.GetAnnotations().GetName(), err)
		}
		t.Order = cmp.Or(t.Order, resource.GetMeta().GetVersion().GetIndex())
		queue = append(queue, t)
	}
	slices.SortFunc(queue, func(a, b *ticket) int {
		return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.resource.GetId(), b.resource.GetId()))
	})
	i := slices.IndexFunc(queue, func(t *ticket) bool { return t.resource.GetId() == h.ref })
	switch {
	case i < 0:
		return nil, nil, errdefs.ErrNotFound.WithMessage("the deploy has lost its place in the queue of the stack " + h.stack)
	case !access.UserOf(h.ctx).IsAdmin() && queue[i].User != userName(h.ctx):
		return nil, nil, access.Denied("the ticket %s belongs to another user", h.ref)
	}
	return queue[i], queue[:i], nil
}

func (h *stackHistory) renewTicket(t *ticket) error {
	updated, err := h.control.UpdateResource(h.ctx, &swarmv1.UpdateResourceRequest{
		ResourceId: t.resource.GetId(), ResourceVersion: t.resource.GetMeta().GetVersion(), Payload: t.payload(),
	})
	if status.Code(err) == codes.NotFound { // a 404 would tell the client that its own ticket is gone
		return errdefs.ErrConflict.WithMessage("the queue has changed meanwhile: try again")
	}
	t.resource = updated.GetResource()
	return err
}
