package control

import (
	"context"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func (s *Server) GetVolume(ctx context.Context, req *swarmv1.GetVolumeRequest) (*swarmv1.GetVolumeResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	volume, err := get(view.Volumes, "volume", req.GetVolumeId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.GetVolumeResponse{Volume: volume}, nil
}

func (s *Server) ListVolumes(ctx context.Context, req *swarmv1.ListVolumesRequest) (*swarmv1.ListVolumesResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	from := namedCandidates(view.Volumes, f)
	if groups := f.GetGroups(); len(groups) > 0 {
		from = each(groups, view.Volumes.ByGroup)
	} else if drivers := f.GetDrivers(); len(drivers) > 0 {
		from = each(drivers, view.Volumes.ByDriver)
	}
	return &swarmv1.ListVolumesResponse{Volumes: selectSorted(from, func(v *swarmv1.Volume) bool {
		return anyOf(f.GetGroups(), v.GetSpec().GetGroup()) &&
			anyOf(f.GetDrivers(), v.GetSpec().GetDriver().GetName()) &&
			matches(f, v.GetId(), v.GetSpec().GetAnnotations())
	})}, nil
}

func (s *Server) CreateVolume(ctx context.Context, req *swarmv1.CreateVolumeRequest) (*swarmv1.CreateVolumeResponse, error) {
	if err := validate.Volume(req.GetSpec()); err != nil {
		return nil, err
	}
	volume := &swarmv1.Volume{Id: randomid.New(), Spec: proto.CloneOf(req.GetSpec())}
	err := s.update(ctx, func(tx *store.Tx) error {
		secrets := publicSecrets{tx.View}
		for _, secret := range volume.GetSpec().GetSecrets() {
			if secrets.Get(secret.GetSecret()) == nil {
				return invalid("secret not found: %s", secret.GetSecret())
			}
		}
		return create(tx, volume, "volume", volume.GetSpec().GetAnnotations().GetName())
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.CreateVolumeResponse{Volume: volume}, nil
}

// UpdateVolume can change only labels and availability.
func (s *Server) UpdateVolume(ctx context.Context, req *swarmv1.UpdateVolumeRequest) (*swarmv1.UpdateVolumeResponse, error) {
	var volume *swarmv1.Volume
	err := s.update(ctx, func(tx *store.Tx) error {
		old, err := getCurrent(tx.Volumes, "volume", req.GetVolumeId(), req.GetVolumeVersion())
		if err != nil {
			return err
		}
		if err := validate.VolumeUpdate(old.GetSpec(), req.GetSpec()); err != nil {
			return err
		}
		volume = store.Copy(old)
		volume.Spec = swarmv1.Shallow(old.GetSpec())
		volume.Spec.Annotations = withLabels(old.GetSpec().GetAnnotations(), req.GetSpec().GetAnnotations().GetLabels())
		volume.Spec.Availability = req.GetSpec().GetAvailability()
		return replace(tx, old, volume)
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.UpdateVolumeResponse{Volume: volume}, nil
}

// RemoveVolume marks a volume for removal, because its driver has to delete it first. With force,
// the record is removed immediately, even if the driver still has the volume.
func (s *Server) RemoveVolume(ctx context.Context, req *swarmv1.RemoveVolumeRequest) (*swarmv1.RemoveVolumeResponse, error) {
	err := s.update(ctx, func(tx *store.Tx) error {
		volume, err := get(tx.Volumes, "volume", req.GetVolumeId())
		if err != nil {
			return err
		}
		if req.GetForce() {
			return tx.Delete(volume)
		}
		if len(volume.GetPublishStatus()) > 0 {
			return unmet("volume %s is in use by node %s", volume.GetId(), volume.GetPublishStatus()[0].GetNodeId())
		}
		if volume.GetVolumeInfo().GetVolumeId() == "" {
			return tx.Delete(volume)
		}
		volume = store.Copy(volume)
		volume.PendingDelete = true
		return tx.Update(volume)
	})
	return &swarmv1.RemoveVolumeResponse{}, err
}
