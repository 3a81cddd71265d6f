package scope

import (
	"context"
	"maps"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// CreateService implements swarmv1.ControlClient.
func (c *Client) CreateService(
	ctx context.Context, r *swarmv1.CreateServiceRequest, _ ...grpc.CallOption,
) (*swarmv1.CreateServiceResponse, error) {
	if err := c.CheckSpec(ctx, nil, r.GetSpec()); err != nil {
		return nil, err
	}
	return c.leader.CreateService(ctx, r)
}

// CheckSpec returns an error if the user may not give a spec to a service, which is nil if it is new. Otherwise it
// replaces the names of the spec's networks by their IDs, so that the leader uses the networks that were checked.
func (c *Client) CheckSpec(ctx context.Context, service *swarmv1.Service, spec *swarmv1.ServiceSpec) error {
	if service != nil {
		if _, err := c.changeable(ctx, service.GetId()); err != nil {
			return err
		}
	}
	return c.checkNewSpec(ctx, service, spec)
}

func (c *Client) checkNewSpec(ctx context.Context, service *swarmv1.Service, spec *swarmv1.ServiceSpec) error {
	networkIDs, err := c.judge(ctx, spec, access.Facts{Stored: service.GetSpec()})
	if err != nil {
		return err
	}
	for _, a := range attachmentsOf(spec) {
		a.Target = networkIDs[a.GetTarget()]
	}
	return c.checkNames(ctx, spec)
}

// UpdateService implements swarmv1.ControlClient. The leader refuses the request if the service has changed since
// it was checked.
func (c *Client) UpdateService(
	ctx context.Context, r *swarmv1.UpdateServiceRequest, _ ...grpc.CallOption,
) (*swarmv1.UpdateServiceResponse, error) {
	service, err := c.changeable(ctx, r.GetServiceId())
	if err != nil {
		return nil, err
	}
	if err := checkVersion(service.GetMeta(), r.GetServiceVersion()); err != nil {
		return nil, err
	}
	if r.GetRollback() == swarmv1.UpdateServiceRequest_NONE {
		if err := c.checkNewSpec(ctx, service, r.GetSpec()); err != nil {
			return nil, err
		}
	}
	switch err := c.judgePrevious(ctx, service); {
	case err == nil:
	case !errdefs.IsPermissionDenied(err), r.GetRollback() != swarmv1.UpdateServiceRequest_NONE:
		return nil, because(err, "this would allow a rollback to the previous version of service "+nameOf(service))
	case fallsBackToPrevious(service, r.GetSpec()):
		return nil, because(err, "use --update-failure-action pause for this update, because it would allow "+
			"a rollback to the previous version of service "+nameOf(service))
	default:
		r.DropPreviousSpec = true
	}
	return c.leader.UpdateService(ctx, r)
}

// judgePrevious returns an error if the user may not have the previous spec of a service. Each change by that user must
// then drop it: the leader runs it again in a rollback, and while an update is paused or held back.
func (c *Client) judgePrevious(ctx context.Context, s *swarmv1.Service) error {
	if s.GetPreviousSpec() == nil {
		return nil
	}
	if _, err := c.judge(ctx, s.GetPreviousSpec(), access.Facts{Stored: s.GetSpec()}); err != nil {
		return err
	}
	return c.checkNames(ctx, s.GetPreviousSpec())
}

// fallsBackToPrevious reports whether spec asks for automatic rollbacks while only the previous spec is known to work.
// Without that spec the request cannot be met.
func fallsBackToPrevious(s *swarmv1.Service, spec *swarmv1.ServiceSpec) bool {
	state := s.GetUpdateStatus().GetState()
	unfinished := state == swarmv1.UpdateStatus_UPDATING || state == swarmv1.UpdateStatus_PAUSED
	automatic := spec.GetUpdate().GetFailureAction() == swarmv1.UpdateConfig_ROLLBACK
	return automatic && (unfinished || swarmv1.HasFailedVersion(s))
}

// checkVersion returns the error of the leader unless a request is based on the version that was checked.
func checkVersion(checked *swarmv1.Meta, given *swarmv1.Version) error {
	if checked.GetVersion().GetIndex() != given.GetIndex() {
		return status.Error(codes.Aborted, "update out of sequence")
	}
	return nil
}

// RemoveService implements swarmv1.ControlClient.
func (c *Client) RemoveService(
	ctx context.Context, r *swarmv1.RemoveServiceRequest, _ ...grpc.CallOption,
) (*swarmv1.RemoveServiceResponse, error) {
	if _, err := c.changeable(ctx, r.GetServiceId()); err != nil {
		return nil, err
	}
	return c.leader.RemoveService(ctx, r)
}

// CheckTask returns an error if the user may not run commands in a task, or reach its files. The task may have an
// older spec than its service.
func (c *Client) CheckTask(ctx context.Context, t *swarmv1.Task) error {
	service, err := c.changeable(ctx, t.GetServiceId())
	if err != nil {
		return err
	}
	// An admin may have put the service into the user's stack since the task was created.
	labels := map[string]string{}
	maps.Copy(labels, t.GetServiceAnnotations().GetLabels())
	labels[swarmv1.LabelStack] = service.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]
	spec := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: nameOf(service), Labels: labels},
		Task:        t.GetSpec(), Endpoint: t.GetEndpoint().GetSpec(),
	}
	err = c.judgeStored(ctx, service, spec)
	return because(err, "only an admin can enter task "+swarmv1.TaskName(t))
}

// CheckChange returns an error unless the user may change the service with a name.
func (c *Client) CheckChange(ctx context.Context, name string) error {
	filters := &swarmv1.ListServicesRequest_Filters{Names: []string{name}}
	found, err := c.ListServices(ctx, &swarmv1.ListServicesRequest{Filters: filters})
	if err != nil {
		return err
	}
	if len(found.GetServices()) != 1 {
		return notFound("service", name)
	}
	_, err = c.changeable(ctx, found.GetServices()[0].GetId())
	return err
}

// changeable returns a service if the user may have it as it is.
func (c *Client) changeable(ctx context.Context, id string) (*swarmv1.Service, error) {
	found, err := c.GetService(ctx, &swarmv1.GetServiceRequest{ServiceId: id})
	if err != nil {
		return nil, err
	}
	service := found.GetService()
	err = c.judgeStored(ctx, service, service.GetSpec())
	return service, because(err, "only an admin can change or enter service "+nameOf(service)+" as it is now")
}

// because puts the consequence of a refusal before it, and returns other errors unchanged.
func because(err error, consequence string) error {
	if errdefs.IsPermissionDenied(err) {
		return access.Denied("%s: %v", consequence, err)
	}
	return err
}

func nameOf(s *swarmv1.Service) string { return s.GetSpec().GetAnnotations().GetName() }
