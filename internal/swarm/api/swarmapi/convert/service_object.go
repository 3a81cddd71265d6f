package convert

import (
	"time"

	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func Service(s *swarmv1.Service) api.Service {
	out := api.Service{ID: s.GetId(), Meta: metaOf(s.GetMeta()), Spec: serviceSpecOf(s.GetSpec()), Endpoint: endpointOf(s.GetEndpoint())}
	if s.GetPreviousSpec() != nil {
		previous := serviceSpecOf(s.GetPreviousSpec())
		out.PreviousSpec = &previous
	}
	if u := extension.ShownUpdateStatus(s); u != nil {
		out.UpdateStatus = &api.UpdateStatus{
			State: api.UpdateState(EnumName(u.GetState())), Message: u.GetMessage(),
			StartedAt: optionalTimeOf(u.GetStartedAt()), CompletedAt: optionalTimeOf(u.GetCompletedAt()),
		}
	}
	if j := s.GetJobStatus(); j != nil {
		out.JobStatus = &api.JobStatus{JobIteration: api.Version{Index: j.GetJobIteration().GetIndex()}, LastExecution: Time(j.GetLastExecution())}
	}
	return out
}

func optionalTimeOf(t *timestamppb.Timestamp) *time.Time {
	if t == nil {
		return nil
	}
	out := t.AsTime()
	return &out
}

func serviceSpecOf(s *swarmv1.ServiceSpec) api.ServiceSpec {
	out := api.ServiceSpec{
		Annotations: annotationsOf(s.GetAnnotations()), TaskTemplate: TaskSpec(s.GetTask()), Mode: modeOf(s),
		UpdateConfig: updateConfigOf(s.GetUpdate()), RollbackConfig: updateConfigOf(s.GetRollback()),
	}
	if len(out.TaskTemplate.Networks) == 0 {
		out.TaskTemplate.Networks = networkConfigsOf(s.GetNetworks()) // the field used by old clients
	}
	if e := s.GetEndpoint(); e != nil {
		endpoint := endpointSpecOf(e)
		out.EndpointSpec = &endpoint
	}
	return out
}

// modeOf always sets the numbers, because clients dereference the pointers without a
// check.
func modeOf(s *swarmv1.ServiceSpec) api.ServiceMode {
	switch {
	case s.GetGlobal() != nil:
		return api.ServiceMode{Global: &api.GlobalService{}}
	case s.GetGlobalJob() != nil:
		return api.ServiceMode{GlobalJob: &api.GlobalJob{}}
	case s.GetReplicatedJob() != nil:
		concurrent, total := s.GetReplicatedJob().GetMaxConcurrent(), s.GetReplicatedJob().GetTotalCompletions()
		return api.ServiceMode{ReplicatedJob: &api.ReplicatedJob{MaxConcurrent: &concurrent, TotalCompletions: &total}}
	default:
		replicas := s.GetReplicated().GetReplicas()
		return api.ServiceMode{Replicated: &api.ReplicatedService{Replicas: &replicas}}
	}
}

// StoredServiceSpec converts a spec from the API. was is the spec that it replaces, nil
// for a new service; fields that the API does not have are copied from it, except
// registry credentials, which depend on the request.
func StoredServiceSpec(s api.ServiceSpec, was *swarmv1.ServiceSpec) (*swarmv1.ServiceSpec, error) {
	r := &specError{}
	out := &swarmv1.ServiceSpec{
		Annotations: annotate(was.GetAnnotations(), s.Annotations), Task: storedTaskSpec(r, s.TaskTemplate),
		Update: storedUpdateConfig(r, s.UpdateConfig), Rollback: storedUpdateConfig(r, s.RollbackConfig),
	}
	out.Task.ResourceReferences = was.GetTask().GetResourceReferences()
	if e := s.EndpointSpec; e != nil {
		out.Endpoint = storedEndpointSpec(r, *e)
	}
	storeMode(r, out, s.Mode)
	return out, r.err
}

func storeMode(r *specError, into *swarmv1.ServiceSpec, m api.ServiceMode) {
	chosen := 0
	if m.Global != nil {
		chosen++
		into.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
	}
	if m.GlobalJob != nil {
		chosen++
		into.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
	}
	if j := m.ReplicatedJob; j != nil {
		chosen++
		concurrent := valueOr(j.MaxConcurrent, 1)
		into.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{
			MaxConcurrent: concurrent, TotalCompletions: valueOr(j.TotalCompletions, concurrent),
		}}
	}
	if m.Replicated != nil || chosen == 0 {
		chosen++
		replicas := uint64(1)
		if m.Replicated != nil {
			replicas = valueOr(m.Replicated.Replicas, 1)
		}
		into.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}}
	}
	if chosen > 1 {
		r.set("must specify only one service mode")
	}
}
