package control

import (
	"context"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func (s *Server) GetResource(ctx context.Context, req *swarmv1.GetResourceRequest) (*swarmv1.GetResourceResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	resource, err := get(view.Resources, "resource", req.GetResourceId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetResourceResponse{Resource: resource}, nil
}

func (s *Server) ListResources(ctx context.Context, req *swarmv1.ListResourcesRequest) (*swarmv1.ListResourcesResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	wanted := func(r *swarmv1.Resource) bool {
		return (f.GetKind() == "" || f.GetKind() == r.GetKind()) && matches(f, r.GetId(), r.GetAnnotations())
	}
	if f.GetKind() != "" {
		return &swarmv1.ListResourcesResponse{Resources: selectSorted(view.Resources.ByKind(f.GetKind()), wanted)}, nil
	}
	return &swarmv1.ListResourcesResponse{Resources: list(view.Resources, f, wanted)}, nil
}

func (s *Server) CreateResource(ctx context.Context, req *swarmv1.CreateResourceRequest) (*swarmv1.CreateResourceResponse, error) {
	if err := validate.Resource(req.GetAnnotations(), req.GetKind()); err != nil {
		return nil, err
	}
	resource := &swarmv1.Resource{
		Id:          randomid.New(),
		Annotations: proto.CloneOf(req.GetAnnotations()),
		Kind:        req.GetKind(),
		Payload:     proto.CloneOf(req.GetPayload()),
	}
	err := s.update(ctx, func(tx *store.Tx) error {
		if tx.Extensions.ByName(resource.GetKind()).GetAnnotations().GetName() != resource.GetKind() {
			return invalid("kind %s is not registered: create an extension of this name first", resource.GetKind())
		}
		return create(tx, resource, "resource", resource.GetAnnotations().GetName())
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.CreateResourceResponse{Resource: resource}, nil
}

// UpdateResource replaces annotations and payload; a missing one is kept.
func (s *Server) UpdateResource(ctx context.Context, req *swarmv1.UpdateResourceRequest) (*swarmv1.UpdateResourceResponse, error) {
	var resource *swarmv1.Resource
	err := s.update(ctx, func(tx *store.Tx) error {
		old, err := getCurrent(tx.Resources, "resource", req.GetResourceId(), req.GetResourceVersion())
		if err != nil {
			return err
		}
		if err := validate.ResourceUpdate(old.GetAnnotations(), req.GetAnnotations()); err != nil {
			return err
		}
		resource = store.Copy(old)
		if req.GetAnnotations() != nil {
			resource.Annotations = proto.CloneOf(req.GetAnnotations())
		}
		if req.GetPayload() != nil {
			resource.Payload = proto.CloneOf(req.GetPayload())
		}
		return replace(tx, old, resource)
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.UpdateResourceResponse{Resource: resource}, nil
}

func (s *Server) RemoveResource(ctx context.Context, req *swarmv1.RemoveResourceRequest) (*swarmv1.RemoveResourceResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		resource, err := get(tx.Resources, "resource", req.GetResourceId())
		if err != nil {
			return err
		}
		return tx.Delete(resource)
	})
	return &swarmv1.RemoveResourceResponse{}, err
}
