package historyapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/resource"
)

const (
	// maxChanges limits the size of a record that has no specs yet, in bytes.
	maxChanges = 256 << 10
	// numberAttempts is how often a deploy asks for a number while other deploys of its stack take them.
	numberAttempts = 10
)

// stackHistory is the history of one stack during a request. Its client is that of an admin: no role may use resources.
type stackHistory struct {
	ctx     context.Context // has a timeout of managercall.Timeout
	control swarmv1.ControlClient
	ref     string                 // the number of a deploy or the ID of a ticket in the path; may be empty
	images  *serviceimage.Resolver // may be nil
	stack   string
	records []*history.Record // newest first
}

// openHistory returns the history of a stack that the user sees.
func openHistory(ctx context.Context, node managercall.Node, stack string) (*stackHistory, error) {
	if u := access.UserOf(ctx); !u.Sees(map[string]string{swarmv1.LabelStack: stack}) {
		return nil, access.Denied("user %s with the role %s may not use the stack %s", u.Name, u.Role, stack)
	}
	control, err := node.Control(access.WithUser(ctx, nil))
	if err != nil {
		return nil, err
	}
	h := &stackHistory{ctx: ctx, control: control, stack: stack}
	return h, h.load()
}

func (h *stackHistory) inStack() map[string]string {
	return map[string]string{swarmv1.LabelStack: h.stack}
}

func (h *stackHistory) load() error {
	filters := &swarmv1.ListResourcesRequest_Filters{Kind: history.Kind, Labels: h.inStack()}
	found, err := h.control.ListResources(h.ctx, &swarmv1.ListResourcesRequest{Filters: filters})
	if err != nil {
		return err
	}
	h.records = nil
	for _, resource := range found.GetResources() {
		record, err := history.Decode(resource)
		if err != nil {
			return err
		}
		h.records = append(h.records, record)
	}
	slices.SortFunc(h.records, func(a, b *history.Record) int { return cmp.Compare(b.Number, a.Number) })
	return nil
}

// find returns the record with a number from a request.
func (h *stackHistory) find(number string) (*history.Record, error) {
	for _, record := range h.records {
		if strconv.Itoa(record.Number) == number {
			return record, nil
		}
	}
	return nil, errdefs.ErrNotFound.WithMessage(fmt.Sprintf("the history of the stack %s has no deploy %s", h.stack, number))
}

// services returns the stack's services by name.
func (h *stackHistory) services() (map[string]*swarmv1.Service, error) {
	filters := &swarmv1.ListServicesRequest_Filters{Labels: h.inStack()}
	found, err := h.control.ListServices(h.ctx, &swarmv1.ListServicesRequest{Filters: filters})
	byName := map[string]*swarmv1.Service{}
	for _, s := range found.GetServices() {
		byName[s.GetSpec().GetAnnotations().GetName()] = s
	}
	return byName, err
}

func (h *stackHistory) summary() history.History {
	all := history.History{Deploys: []history.Deploy{}}
	for _, record := range h.records {
		all.Deploys = append(all.Deploys, record.Deploy)
		all.InUse = slices.AppendSeq(all.InUse, maps.Keys(record.Networks))
		all.InUse = slices.AppendSeq(all.InUse, maps.Keys(record.Versions))
	}
	slices.Sort(all.InUse)
	all.InUse = slices.Compact(all.InUse)
	return all
}

func (h *stackHistory) list(w http.ResponseWriter, _ *http.Request) error {
	filters := &swarmv1.ListResourcesRequest_Filters{Names: []string{history.EventsName(h.stack)}}
	found, err := h.control.ListResources(h.ctx, &swarmv1.ListResourcesRequest{Filters: filters})
	if err != nil {
		return err
	}
	all := h.summary()
	for _, resource := range found.GetResources() {
		all.Events = history.EventsOf(resource)
	}
	return dockerapi.WriteJSON(w, http.StatusOK, all)
}

// begin records an unfinished deploy.
func (h *stackHistory) begin(w http.ResponseWriter, r *http.Request) error {
	var given history.Deploy
	if err := managercall.ReadBody(r, &given); err != nil {
		return err
	}
	record := &history.Record{Deploy: history.Deploy{
		Time: time.Now().UTC(), User: userName(h.ctx), Outcome: history.Unfinished,
		Restores: given.Restores, Changes: given.Changes,
	}}
	if err := resource.Register(h.ctx, h.control, history.Kind); err != nil {
		return err
	}
	err := h.create(record)
	for attempt := 1; status.Code(err) == codes.AlreadyExists && attempt < numberAttempts; attempt++ {
		if err = h.load(); err == nil {
			err = h.create(record)
		}
	}
	if err != nil {
		return err
	}
	dockerapi.Identify(h.ctx, strconv.Itoa(record.Number), h.stack)
	if err := h.trim(record); err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusCreated, record.Deploy)
}

// userName returns the name of a user with a role, or else what the audit log calls the client.
func userName(ctx context.Context) string {
	if u := access.UserOf(ctx); u != nil {
		return u.Name
	}
	return dockerapi.UserOf(ctx)
}

// create stores a record under the next number. The name of its resource makes that number unique.
func (h *stackHistory) create(record *history.Record) error {
	record.Number = 1
	if len(h.records) > 0 {
		record.Number = h.records[0].Number + 1
	}
	payload, err := record.Payload()
	if err != nil {
		return err
	}
	if len(payload.GetValue()) > maxChanges {
		return dockerapi.Invalid("the changes of a deploy can have at most %d bytes", maxChanges)
	}
	made, err := h.control.CreateResource(h.ctx, &swarmv1.CreateResourceRequest{
		Annotations: history.Annotations(h.stack, record.Number), Kind: history.Kind, Payload: payload,
	})
	if err == nil {
		record.Resource, h.records = made.GetResource(), slices.Insert(h.records, 0, record)
	}
	return err
}

// end records the outcome of a deploy.
func (h *stackHistory) end(w http.ResponseWriter, r *http.Request) error {
	var end history.End
	if err := managercall.ReadBody(r, &end); err != nil {
		return err
	}
	record, err := h.find(h.ref)
	if err != nil {
		return err
	}
	dockerapi.Identify(h.ctx, h.ref, h.stack)
	switch {
	case !slices.Contains([]history.Outcome{history.OK, history.Failed, history.RolledBack}, end.Outcome):
		return dockerapi.Invalid("invalid outcome %q: use ok, failed or rolled back", end.Outcome)
	case !access.UserOf(h.ctx).IsAdmin() && record.User != userName(h.ctx):
		return access.Denied("only the user that has begun deploy %d can end it", record.Number)
	case record.Outcome != history.Unfinished:
		return errdefs.ErrConflict.WithMessage(fmt.Sprintf("deploy %d has ended already", record.Number))
	case end.Outcome == history.OK:
		if err := h.capture(record, end.Services); err != nil {
			return err
		}
	}
	record.Outcome = end.Outcome
	payload, err := record.Payload()
	if err != nil {
		return err
	}
	_, err = h.control.UpdateResource(h.ctx, &swarmv1.UpdateResourceRequest{
		ResourceId: record.Resource.GetId(), ResourceVersion: record.Resource.GetMeta().GetVersion(), Payload: payload,
	})
	if err == nil {
		err = h.trim(record)
	}
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, record.Deploy)
}

// trim removes the records that have expired. In a stack without services, that is all but the deploy in progress:
// the leader removes them with the last service, but may have failed to, and a first deploy may create none.
func (h *stackHistory) trim(current *history.Record) error {
	services, err := h.services()
	if err != nil {
		return err
	}
	expired := h.summary().Expired()
	for _, record := range h.records {
		isInProgress := record == current && record.Outcome == history.Unfinished
		isOrphan := len(services) == 0 && !isInProgress
		if !isOrphan && !slices.Contains(expired, record.Number) {
			continue
		}
		if err := h.removeResource(record.Resource); err != nil {
			return err
		}
	}
	return nil
}

// removeResource removes a resource, which may be gone already.
func (h *stackHistory) removeResource(r *swarmv1.Resource) error {
	_, err := h.control.RemoveResource(h.ctx, &swarmv1.RemoveResourceRequest{ResourceId: r.GetId()})
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}
