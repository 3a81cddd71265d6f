package control

import (
	"context"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func (s *Server) GetExtension(ctx context.Context, req *swarmv1.GetExtensionRequest) (*swarmv1.GetExtensionResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	extension, err := get(view.Extensions, "extension", req.GetExtensionId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetExtensionResponse{Extension: extension}, nil
}

// CreateExtension declares a kind of resources; the extension's name is the kind.
func (s *Server) CreateExtension(ctx context.Context, req *swarmv1.CreateExtensionRequest) (*swarmv1.CreateExtensionResponse, error) {
	if err := validate.Extension(req.GetAnnotations()); err != nil {
		return nil, err
	}
	extension := &swarmv1.Extension{
		Id:          randomid.New(),
		Annotations: proto.CloneOf(req.GetAnnotations()),
		Description: req.GetDescription(),
	}
	if err := s.create(ctx, extension, "extension", extension.GetAnnotations().GetName()); err != nil {
		return nil, err
	}
	return &swarmv1.CreateExtensionResponse{Extension: extension}, nil
}

// RemoveExtension fails while resources of the kind exist.
func (s *Server) RemoveExtension(ctx context.Context, req *swarmv1.RemoveExtensionRequest) (*swarmv1.RemoveExtensionResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		extension, err := get(tx.Extensions, "extension", req.GetExtensionId())
		if err != nil {
			return err
		}
		name := extension.GetAnnotations().GetName()
		for resource := range tx.Resources.ByKind(name) {
			return unmet("extension %s is in use by resource %s", name, resource.GetAnnotations().GetName())
		}
		return tx.Delete(extension)
	})
	return &swarmv1.RemoveExtensionResponse{}, err
}
