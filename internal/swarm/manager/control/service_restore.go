package control

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkNotRestored returns an error if one of some specs is of a stack that is being restored. Only a part of its data may
// be in place, and the restore will replace its services.
func checkNotRestored(view *store.View, specs ...*swarmv1.ServiceSpec) error {
	for _, spec := range specs {
		stack := spec.GetAnnotations().GetLabels()[swarmv1.LabelStack]
		h := records.RestoreOf(view, stack)
		if h == nil {
			continue
		}
		if h.Error == "" {
			return unmet("the stack %s is being restored; wait until that has ended, or run skep volume move --cancel --stack %[1]s", stack)
		}
		return unmet("the restore of the stack %s cannot finish: %s; %s", stack, h.Error, records.StuckRemedy(h))
	}
	return nil
}

// errOnlyChecked rolls the transaction of CheckRestore back.
var errOnlyChecked = errors.New("the restore was only checked")

// CheckRestore returns the error that RestoreServices would return now. It changes nothing.
func (s *Server) CheckRestore(ctx context.Context, h *localvolume.Handover) error {
	if len(h.Stacks) == 0 {
		return nil
	}
	err := s.store.Update(ctx, func(tx *store.Tx) error {
		if err := s.RestoreServices(tx, h); err != nil {
			return err
		}
		return errOnlyChecked
	})
	if errors.Is(err, errOnlyChecked) {
		return nil
	}
	return err
}

// RestoreServices replaces all services of a restore's stacks by its own. The previous specs are dropped, because they do not
// fit the restored data.
func (s *Server) RestoreServices(tx *store.Tx, h *localvolume.Handover) error {
	for _, stack := range h.Stacks {
		for _, present := range records.ServicesOf(tx.View, stack) {
			if err := makeWay(tx, present, h.NewServices()); err != nil {
				return err
			}
		}
	}
	for _, saved := range h.NewServices() {
		if err := s.restoreService(tx, saved, h); err != nil {
			return records.Conflict("service %s: %s", records.NameOf(saved), status.Convert(err).Message())
		}
	}
	return nil
}

// makeWay removes a present service that cannot become one of the saved ones. A job is created anew, or it would repeat its
// last run. A service that stays gives up its ports if they change, because another one may get them.
func makeWay(tx *store.Tx, present *swarmv1.Service, saved []*swarmv1.Service) error {
	i := slices.IndexFunc(saved, func(s *swarmv1.Service) bool { return records.NameOf(s) == records.NameOf(present) })
	if i < 0 || tasks.IsJob(present) || tasks.IsJob(saved[i]) || tasks.IsGlobal(present) != tasks.IsGlobal(saved[i]) {
		for _, job := range tx.Services.OneOffsOf(records.NameOf(present)) {
			if err := tx.Delete(job); err != nil {
				return err
			}
		}
		return tx.Delete(present)
	}
	if proto.Equal(present.GetSpec().GetEndpoint(), saved[i].GetSpec().GetEndpoint()) {
		return nil
	}
	present = store.Copy(present)
	present.Spec = swarmv1.Shallow(present.GetSpec())
	present.Spec.Endpoint = &swarmv1.EndpointSpec{Mode: present.GetSpec().GetEndpoint().GetMode()}
	present.Endpoint = &swarmv1.Endpoint{VirtualIps: present.GetEndpoint().GetVirtualIps()}
	return tx.Update(present)
}

func (s *Server) restoreService(tx *store.Tx, saved *swarmv1.Service, h *localvolume.Handover) error {
	spec := proto.CloneOf(saved.GetSpec())
	delete(spec.GetAnnotations().GetLabels(), skeplabel.HeldLabel)
	present := tx.Services.ByName(records.NameOf(saved))
	if present == nil || !slices.Contains(h.Stacks, records.StackOf(present)) { // the name of another stack's service conflicts
		service, err := s.newService(&swarmv1.CreateServiceRequest{Spec: spec, DeploymentId: h.ID})
		if err != nil {
			return err
		}
		service.AnonymousVolumes = saved.GetAnonymousVolumes()
		return s.createService(tx, service)
	}
	if err := validate.Service(spec); err != nil {
		return err
	}
	_, err := s.updateService(tx, present, &swarmv1.UpdateServiceRequest{
		Spec: spec, DeploymentId: h.ID, DropPreviousSpec: true, AnonymousVolumes: saved.GetAnonymousVolumes(),
	})
	return err
}
