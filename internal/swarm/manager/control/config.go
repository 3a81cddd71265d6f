package control

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func (s *Server) GetConfig(ctx context.Context, req *swarmv1.GetConfigRequest) (*swarmv1.GetConfigResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	config, err := get(view.Configs, "config", req.GetConfigId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetConfigResponse{Config: config}, nil
}

func (s *Server) ListConfigs(ctx context.Context, req *swarmv1.ListConfigsRequest) (*swarmv1.ListConfigsResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	configs := list(view.Configs, f, func(c *swarmv1.Config) bool {
		return matches(f, c.GetId(), c.GetSpec().GetAnnotations()) && !isHidden(view.Configs, f, c.GetSpec().GetAnnotations())
	})
	return &swarmv1.ListConfigsResponse{Configs: configs}, nil
}

func (s *Server) CreateConfig(ctx context.Context, req *swarmv1.CreateConfigRequest) (*swarmv1.CreateConfigResponse, error) {
	if err := validate.Config(req.GetSpec()); err != nil {
		return nil, err
	}
	config := &swarmv1.Config{Id: randomid.New(), Spec: proto.CloneOf(req.GetSpec())}
	if err := s.create(ctx, config, "config", config.GetSpec().GetAnnotations().GetName()); err != nil {
		return nil, err
	}
	return &swarmv1.CreateConfigResponse{Config: config}, nil
}

// UpdateConfig can change the labels and the data.
func (s *Server) UpdateConfig(ctx context.Context, req *swarmv1.UpdateConfigRequest) (*swarmv1.UpdateConfigResponse, error) {
	this := content{store.KindConfig, req.GetConfigId(), req.GetSpec().GetAnnotations().GetName()}
	var config *swarmv1.Config
	err := s.updateContent(ctx, this, req.GetSpec().GetData(), req.GetDropPreviousSpecOf(), func(tx *store.Tx) error {
		old, err := getCurrent(tx.Configs, "config", req.GetConfigId(), req.GetConfigVersion())
		if err != nil {
			return err
		}
		if err := validate.ConfigUpdate(old.GetSpec(), req.GetSpec()); err != nil {
			return err
		}
		config = store.Copy(old)
		config.Spec = swarmv1.Shallow(old.GetSpec())
		config.Spec.Annotations = withLabels(old.GetSpec().GetAnnotations(), req.GetSpec().GetAnnotations().GetLabels())
		if data := req.GetSpec().GetData(); len(data) > 0 {
			config.Spec.Data = bytes.Clone(data)
		}
		if proto.Equal(config.GetSpec(), old.GetSpec()) { // acceptsStaleTask goes by the time of the last write
			return nil
		}
		return replace(tx, old, config)
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.UpdateConfigResponse{Config: config}, nil
}

func (s *Server) RemoveConfig(ctx context.Context, req *swarmv1.RemoveConfigRequest) (*swarmv1.RemoveConfigResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		config, err := get(tx.Configs, "config", req.GetConfigId())
		if err != nil {
			return err
		}
		this := content{store.KindConfig, config.GetId(), config.GetSpec().GetAnnotations().GetName()}
		if err := checkUnused("config", this.name, slices.Values(this.users(tx.View))); err != nil {
			return err
		}
		return cmp.Or(tx.Delete(config), this.dropFormer(tx))
	})
	return &swarmv1.RemoveConfigResponse{}, err
}
