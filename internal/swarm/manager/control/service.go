package control

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func (s *Server) GetService(ctx context.Context, req *swarmv1.GetServiceRequest) (*swarmv1.GetServiceResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	service, err := get(view.Services, "service", req.GetServiceId())
	if err != nil {
		return nil, err
	}
	if req.GetInsertDefaults() {
		service = store.Copy(service)
		service.Spec = tasks.WithDefaults(service.GetSpec())
	}
	return &swarmv1.GetServiceResponse{Service: service}, nil
}

func (s *Server) ListServices(ctx context.Context, req *swarmv1.ListServicesRequest) (*swarmv1.ListServicesResponse, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, err
	}
	f := req.GetFilters()
	_, withOneOffs := f.GetLabels()[skeplabel.OneOff]
	withOneOffs = withOneOffs || len(f.GetNames())+len(f.GetIdPrefixes()) > 0
	answer := &swarmv1.ListServicesResponse{Services: list(view.Services, f, func(s *swarmv1.Service) bool {
		if skeplabel.IsOneOff(s) && !withOneOffs {
			return false // deployments would prune or record it, and routers would send it requests
		}
		return anyOf(f.GetRuntimes(), runtime(s.GetSpec().GetTask())) && matches(f, s.GetId(), s.GetSpec().GetAnnotations())
	})}
	if req.GetWithStatuses() {
		unreachable := runningOnDownNodes(view)
		for _, service := range answer.GetServices() {
			answer.Statuses = append(answer.Statuses, statusOf(view, service.GetId(), unreachable))
		}
	}
	return answer, nil
}

// runtime returns the kind of a task, as filters name it.
func runtime(spec *swarmv1.TaskSpec) string {
	switch r := spec.GetRuntime().(type) {
	case *swarmv1.TaskSpec_Container:
		return "container"
	case *swarmv1.TaskSpec_Attachment:
		return "attachment"
	case *swarmv1.TaskSpec_Generic:
		return r.Generic.GetKind()
	}
	return ""
}

func (s *Server) CreateService(ctx context.Context, req *swarmv1.CreateServiceRequest) (*swarmv1.CreateServiceResponse, error) {
	service, err := s.newService(req)
	if err != nil {
		return nil, err
	}
	err = s.update(ctx, func(tx *store.Tx) error {
		if err := checkNotRestored(tx.View, service.GetSpec()); err != nil {
			return err
		}
		return s.createService(tx, service)
	})
	if err != nil {
		return nil, err
	}
	return &swarmv1.CreateServiceResponse{Service: service}, nil
}

// newService returns the service that a request asks for. It has the checks that need no transaction.
func (s *Server) newService(req *swarmv1.CreateServiceRequest) (*swarmv1.Service, error) {
	spec := req.GetSpec()
	if err := cmp.Or(validate.Service(spec), validate.ServiceLabels(nil, spec), s.allowRunOptions(nil, spec)); err != nil {
		return nil, err
	}
	if err := cmp.Or(validate.ClusterMounts(nil, spec), refuseOneOff(spec)); err != nil {
		return nil, err
	}
	service := &swarmv1.Service{
		Id:          randomid.New(),
		Spec:        skeplabel.KeepReplicas(copySpec(spec), nil),
		SpecVersion: &swarmv1.Version{},
	}
	service.Deployment = startorder.NewDeployment(service, req.GetDeploymentId(), time.Now())
	if tasks.IsJob(service) {
		service.JobStatus = &swarmv1.JobStatus{JobIteration: &swarmv1.Version{}}
		if skeplabel.ScheduleOf(service.GetSpec()) == nil {
			service.JobStatus.LastExecution = timestamppb.Now()
		}
	}
	if needsNoAllocation(service) {
		service.Endpoint = &swarmv1.Endpoint{Spec: service.GetSpec().GetEndpoint()}
	}
	return service, nil
}

// createService stores the result of newService.
func (s *Server) createService(tx *store.Tx, service *swarmv1.Service) error {
	if err := resolveNetworks(tx.View, service.GetSpec()); err != nil {
		return err
	}
	if err := checkDependencies(tx.View, service); err != nil {
		return err
	}
	if err := s.checkPublishedPorts(tx.View, service.GetSpec()); err != nil {
		return err
	}
	if err := checkStartOrder(tx.View, nil, service); err != nil {
		return err
	}
	if err := checkSupport(tx.View, nil, service); err != nil {
		return err
	}
	return create(tx, service, "name conflicts with an existing object: service", service.GetSpec().GetAnnotations().GetName())
}

// RemoveService removes the service and its one-offs. Their tasks keep their addresses and ports until they have
// ended.
func (s *Server) RemoveService(ctx context.Context, req *swarmv1.RemoveServiceRequest) (*swarmv1.RemoveServiceResponse, error) {
	var stack string
	err := s.update(ctx, func(tx *store.Tx) error {
		service, err := get(tx.Services, "service", req.GetServiceId())
		if err != nil {
			return err
		}
		stack = service.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]
		oneOffs := tx.Services.OneOffsOf(service.GetSpec().GetAnnotations().GetName())
		if req.GetKeepRun() {
			if err := checkNoRun(tx.View, service); err != nil {
				return err
			}
			if err := checkNoRun(tx.View, oneOffs...); err != nil {
				return err
			}
		}
		for _, job := range oneOffs {
			if err := tx.Delete(job); err != nil {
				return err
			}
		}
		return tx.Delete(service)
	})
	if err == nil && stack != "" {
		s.removeHistory(context.WithoutCancel(ctx), stack)
	}
	return &swarmv1.RemoveServiceResponse{}, err
}

// refuseOneOff returns an error for the spec of a one-off, which users can neither create nor change.
func refuseOneOff(spec *swarmv1.ServiceSpec) error {
	if skeplabel.OneOffOf(spec.GetAnnotations()) != "" {
		return invalid("the label %s marks the jobs of skep run, which cannot be created or updated this way", skeplabel.OneOff)
	}
	return nil
}

// allowRunOptions returns an error if the managers forbid an option of docker run that a spec adds.
func (s *Server) allowRunOptions(old, spec *swarmv1.ServiceSpec) error {
	if old.GetAnnotations().GetLabels()[skeplabel.Run] == spec.GetAnnotations().GetLabels()[skeplabel.Run] {
		return nil
	}
	if err := s.options.Check(skeplabel.RunOf(spec.GetAnnotations())); err != nil {
		return status.Errorf(codes.PermissionDenied, "label %s: %v", skeplabel.Run, err)
	}
	return nil
}

// copySpec returns a copy of the spec to store. Old clients set networks on the service instead of
// the task. They are copied to the task, and also kept on the service for those clients.
func copySpec(spec *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	spec = proto.CloneOf(spec)
	if len(spec.GetTask().GetNetworks()) == 0 {
		spec.Task.Networks = spec.GetNetworks()
	} else {
		spec.Networks = nil
	}
	return spec
}

// needsNoAllocation reports whether the allocator has nothing to assign to a service or to release.
// It then ignores the service.
func needsNoAllocation(s *swarmv1.Service) bool {
	return len(s.GetSpec().GetTask().GetNetworks()) == 0 && len(s.GetSpec().GetEndpoint().GetPorts()) == 0 &&
		len(s.GetEndpoint().GetPorts()) == 0 && len(s.GetEndpoint().GetVirtualIps()) == 0
}
