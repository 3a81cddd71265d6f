package swarmapi

import (
	"net/http"
	"strconv"
	"strings"

	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/history"
)

func listServices(c call, w http.ResponseWriter, r *http.Request) error {
	f, err := filtersOf(r, "id", "label", "mode", "name", "runtime")
	if err != nil {
		return err
	}
	counted, err := strictBool(r, "status")
	if err != nil {
		return err
	}
	// docker stack deploy lists the services of its stack before it sends the new ones. Other clients may keep
	// a connection for days.
	if labelFilter(f, "label")[swarmv1.LabelStack] != "" && strings.HasPrefix(r.UserAgent(), "Docker-Client/") {
		dockerapi.SetDeployment(r, randomid.New())
	}
	filters := &swarmv1.ListServicesRequest_Filters{
		IdPrefixes: f.Get("id"), NamePrefixes: f.Get("name"), Labels: labelFilter(f, "label"), Runtimes: runtimes(f),
	}
	all, err := c.control.ListServices(c.ctx, &swarmv1.ListServicesRequest{Filters: filters, WithStatuses: counted})
	if err != nil {
		return err
	}
	var out []api.Service
	besideTask := map[string]bool{}
	for _, s := range all.GetServices() {
		if f.ExactMatch("mode", modeName(s.GetSpec())) {
			out = append(out, convert.Service(s))
			besideTask[s.GetId()] = len(s.GetSpec().GetNetworks()) > 0
		}
	}
	if counted {
		if err := countTasks(c, out, all.GetStatuses()); err != nil {
			return err
		}
	}
	v := dockerapi.VersionOf(r)
	return list(w, out, func(s api.Service) any { return convert.ServiceForVersion(v, s, besideTask[s.ID]) })
}

// runtimes returns the runtimes in the filters, and only containers by default.
func runtimes(f apifilter.Args) []string {
	if given := f.Get("runtime"); len(given) > 0 {
		return given
	}
	return []string{string(api.RuntimeContainer)}
}

func modeName(s *swarmv1.ServiceSpec) string {
	switch s.GetMode().(type) {
	case *swarmv1.ServiceSpec_Global:
		return "global"
	case *swarmv1.ServiceSpec_GlobalJob:
		return "global-job"
	case *swarmv1.ServiceSpec_ReplicatedJob:
		return "replicated-job"
	}
	return "replicated"
}

// countTasks adds the numbers of running, desired and completed tasks to each service. It asks for them if the
// list has come without statuses.
func countTasks(c call, services []api.Service, statuses []*swarmv1.ListServiceStatusesResponse_ServiceStatus) error {
	request, at := &swarmv1.ListServiceStatusesRequest{}, map[string]*api.Service{}
	for i := range services {
		request.Services = append(request.Services, services[i].ID)
		at[services[i].ID] = &services[i]
	}
	if len(statuses) == 0 && len(services) > 0 {
		counted, err := c.control.ListServiceStatuses(c.ctx, request)
		if err != nil {
			return err
		}
		statuses = counted.GetStatuses()
	}
	for _, n := range statuses {
		if s := at[n.GetServiceId()]; s != nil {
			s.ServiceStatus = &api.ServiceStatus{RunningTasks: n.GetRunningTasks(), DesiredTasks: n.GetDesiredTasks(), CompletedTasks: n.GetCompletedTasks()}
		}
	}
	return nil
}

// strictBool parses a boolean parameter for which engines accept only the values of
// strconv.ParseBool.
func strictBool(r *http.Request, key string) (bool, error) {
	given := r.URL.Query().Get(key)
	if given == "" {
		return false, nil
	}
	value, err := strconv.ParseBool(given)
	if err != nil {
		return false, dockerapi.Invalid("invalid value for %s: %s", key, given)
	}
	return value, nil
}

func findService(c call) (*swarmv1.Service, error) {
	return lookup[*swarmv1.Service]{
		kind: "service",
		name: func(o *swarmv1.Service) string { return o.GetSpec().GetAnnotations().GetName() },
		get: func(id string) (*swarmv1.Service, error) {
			found, err := c.control.GetService(c.ctx, &swarmv1.GetServiceRequest{ServiceId: id})
			return found.GetService(), err
		},
		list: func(names, prefixes []string) ([]*swarmv1.Service, error) {
			f := &swarmv1.ListServicesRequest_Filters{Names: names, IdPrefixes: prefixes}
			all, err := c.control.ListServices(c.ctx, &swarmv1.ListServicesRequest{Filters: f})
			return all.GetServices(), err
		},
	}.find(c)
}

func inspectService(c call, w http.ResponseWriter, r *http.Request) error {
	whole, err := strictBool(r, "insertDefaults")
	if err != nil {
		return err
	}
	service, err := findService(c)
	if err != nil {
		return err
	}
	if whole {
		found, err := c.control.GetService(c.ctx, &swarmv1.GetServiceRequest{ServiceId: service.GetId(), InsertDefaults: true})
		if status.Code(err) == codes.NotFound {
			return notFound{"service", c.ref} // removed since findService
		}
		if err != nil {
			return err
		}
		service = found.GetService()
	}
	return dockerapi.WriteJSON(w, http.StatusOK, convert.ServiceForVersion(dockerapi.VersionOf(r), convert.Service(service), len(service.GetSpec().GetNetworks()) > 0))
}

func removeService(c call, _ http.ResponseWriter, r *http.Request) error {
	service, err := findService(c)
	if err != nil {
		return err
	}
	_, err = c.control.RemoveService(c.ctx, &swarmv1.RemoveServiceRequest{
		ServiceId: service.GetId(), KeepRun: dockerapi.Bool(r, history.KeepRunParameter),
	})
	return err
}
