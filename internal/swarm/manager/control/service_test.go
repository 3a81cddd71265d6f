package control_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// webSpec returns a service with three replicas.
func webSpec(name string, change ...func(*swarmv1.ServiceSpec)) *swarmv1.ServiceSpec {
	spec := &swarmv1.ServiceSpec{
		Annotations: called(name),
		Task:        container(&swarmv1.ContainerSpec{Image: "busybox"}),
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 3}},
	}
	for _, f := range change {
		f(spec)
	}
	return spec
}

func onNetworks(targets ...string) func(*swarmv1.ServiceSpec) {
	return func(spec *swarmv1.ServiceSpec) {
		for _, target := range targets {
			spec.Task.Networks = append(spec.Task.Networks, &swarmv1.NetworkAttachmentConfig{Target: target})
		}
	}
}

func publishing(ports ...*swarmv1.PortConfig) func(*swarmv1.ServiceSpec) {
	return func(spec *swarmv1.ServiceSpec) { spec.Endpoint = &swarmv1.EndpointSpec{Ports: ports} }
}

func with(change func(*swarmv1.ContainerSpec)) func(*swarmv1.ServiceSpec) {
	return func(spec *swarmv1.ServiceSpec) { change(spec.GetTask().GetContainer()) }
}

func image(name string) func(*swarmv1.ServiceSpec) {
	return with(func(c *swarmv1.ContainerSpec) { c.Image = name })
}

func (s *swarm) tryService(t testing.TB, spec *swarmv1.ServiceSpec) (*swarmv1.Service, error) {
	t.Helper()
	answer, err := s.CreateService(t.Context(), &swarmv1.CreateServiceRequest{Spec: spec})
	return answer.GetService(), err
}

func (s *swarm) service(t testing.TB, spec *swarmv1.ServiceSpec) *swarmv1.Service {
	t.Helper()
	return must[*swarmv1.Service](t)(s.tryService(t, spec))
}

// updateServiceSpec updates the current version of a service.
func (s *swarm) updateServiceSpec(t testing.TB, id string, spec *swarmv1.ServiceSpec) (*swarmv1.Service, error) {
	t.Helper()
	answer, err := s.UpdateService(t.Context(), &swarmv1.UpdateServiceRequest{
		ServiceId: id, ServiceVersion: s.store.View().Services.Get(id).GetMeta().GetVersion(), Spec: spec,
	})
	return answer.GetService(), err
}

func (s *swarm) rollBack(t testing.TB, id string) (*swarmv1.Service, error) {
	t.Helper()
	answer, err := s.UpdateService(t.Context(), &swarmv1.UpdateServiceRequest{
		ServiceId: id, ServiceVersion: s.store.View().Services.Get(id).GetMeta().GetVersion(), Rollback: swarmv1.UpdateServiceRequest_PREVIOUS,
	})
	return answer.GetService(), err
}

func TestCreateService_storesTheSpec(t *testing.T) {
	s := newSwarm(t)
	spec := webSpec("web")
	created := s.service(t, spec)
	if !proto.Equal(created.GetSpec(), spec) || created.GetSpecVersion().GetIndex() != 0 || created.GetSpecVersion() == nil {
		t.Errorf("got %v", created)
	}
	if created.GetEndpoint() == nil {
		t.Error("a service without networks and ports has no endpoint")
	}
	_, err := s.tryService(t, spec)
	wantError(t, err, codes.AlreadyExists, "name conflicts with an existing object: service web already exists")
	_, err = s.tryService(t, webSpec("web.1"))
	wantError(t, err, codes.InvalidArgument, "name must be valid as a DNS name component")
}

func TestCreateService_rejectsMissingReferences(t *testing.T) {
	s := newSwarm(t)
	sec := createSecret(t, s, "sec")
	secret := func(id, name, target string) *swarmv1.SecretReference {
		return &swarmv1.SecretReference{SecretId: id, SecretName: name, Target: &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: target}}}
	}
	config := func(id, name string) *swarmv1.ConfigReference {
		return &swarmv1.ConfigReference{ConfigId: id, ConfigName: name, Target: &swarmv1.ConfigReference_Runtime{Runtime: &swarmv1.RuntimeTarget{}}}
	}
	for _, c := range []struct {
		name string
		spec *swarmv1.ServiceSpec
		code codes.Code
		want string
	}{
		{"a network", webSpec("web", onNetworks("nope")), codes.NotFound, "network nope not found"},
		{"the ingress network", webSpec("web", publishing(&swarmv1.PortConfig{TargetPort: 80})), codes.FailedPrecondition, "service needs ingress network, but no ingress network is present"},
		{"a secret", webSpec("web", with(func(c *swarmv1.ContainerSpec) {
			c.Secrets = []*swarmv1.SecretReference{secret(sec.GetId(), "sec", "a"), secret("gone", "lost", "b")}
		})), codes.InvalidArgument, "secret not found: lost"},
		{"a secret of that name", webSpec("web", with(func(c *swarmv1.ContainerSpec) {
			c.Secrets = []*swarmv1.SecretReference{secret(sec.GetId(), "other", "a")}
		})), codes.InvalidArgument, "secret not found: other"},
		{"two configs", webSpec("web", with(func(c *swarmv1.ContainerSpec) {
			c.Configs = []*swarmv1.ConfigReference{config("x", "a"), config("y", "b")}
		})), codes.InvalidArgument, "configs not found: a, b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := s.tryService(t, c.spec)
			wantError(t, err, c.code, c.want)
		})
	}
	if n := s.store.View().Services.Len(); n != 0 {
		t.Errorf("%d services were stored, want 0", n)
	}
}

func TestCreateService_resolvesNetworkNames(t *testing.T) {
	s := newSwarm(t, control.IngressNetwork())
	if err := control.EnsurePredefined(t.Context(), s.store); err != nil {
		t.Fatal(err)
	}
	back, front := createNetwork(t, s, "back"), createNetwork(t, s, "front")
	created := s.service(t, webSpec("web", onNetworks("back", front.GetId())))
	if n := created.GetSpec().GetTask().GetNetworks(); len(n) != 2 || n[0].GetTarget() != back.GetId() || n[1].GetTarget() != front.GetId() {
		t.Errorf("got %v", n)
	}
	if created.GetEndpoint() != nil {
		t.Errorf("the service has an endpoint before the allocation: %v", created.GetEndpoint())
	}
	old := webSpec("old", func(spec *swarmv1.ServiceSpec) { spec.Networks = []*swarmv1.NetworkAttachmentConfig{{Target: "back"}} })
	spec := s.service(t, old).GetSpec()
	for place, n := range map[string][]*swarmv1.NetworkAttachmentConfig{"in the task": spec.GetTask().GetNetworks(), "beside it": spec.GetNetworks()} {
		if len(n) != 1 || n[0].GetTarget() != back.GetId() {
			t.Errorf("%s: got %v", place, n)
		}
	}
	s.service(t, webSpec("host", onNetworks("host")))
	_, err := s.tryService(t, webSpec("a", onNetworks("host", "back")))
	wantError(t, err, codes.InvalidArgument, "network host cannot be used together with other networks")
	_, err = s.tryService(t, webSpec("a", onNetworks("back", "back")))
	wantError(t, err, codes.InvalidArgument, "network back is given twice")
	_, err = s.tryService(t, webSpec("a", onNetworks("ingress")))
	wantError(t, err, codes.InvalidArgument, `Service cannot be explicitly attached to the ingress network "ingress": publish ports instead`)
}

func TestPublishedPorts_belongToOneService(t *testing.T) {
	s := newSwarm(t, control.IngressNetwork())
	const ingress, host = swarmv1.PortConfig_INGRESS, swarmv1.PortConfig_HOST
	port := func(published uint32, mode swarmv1.PortConfig_PublishMode) func(*swarmv1.ServiceSpec) {
		return publishing(&swarmv1.PortConfig{TargetPort: 80, PublishedPort: published, PublishMode: mode})
	}
	web := s.service(t, webSpec("web", port(8080, ingress)))
	agent := s.service(t, webSpec("agent", port(9100, host)))
	s.service(t, webSpec("other-agent", port(9100, host))) // on other nodes
	s.service(t, webSpec("udp", publishing(&swarmv1.PortConfig{TargetPort: 80, PublishedPort: 8080, Protocol: swarmv1.PortConfig_UDP})))
	found := user("found", container(&swarmv1.ContainerSpec{Image: "x"}))
	found.Endpoint = &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 30001}}}
	s.add(t, found)

	asIngress, asHost := "' ("+web.GetId()+") as an ingress port", "' ("+agent.GetId()+") as a host-published port"
	for _, c := range []struct {
		name string
		port func(*swarmv1.ServiceSpec)
		want string
	}{
		{"ingress against ingress", port(8080, ingress), "port '8080' is already in use by service 'web" + asIngress},
		{"host against ingress", port(8080, host), "port '8080' is already in use by service 'web" + asIngress},
		{"a port that was found for another", port(30001, ingress), "port '30001' is already in use by service 'found' (service-found) as an ingress port"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := s.tryService(t, webSpec("late", c.port))
			wantError(t, err, codes.InvalidArgument, c.want)
		})
	}
	s.remove(t, s.store.View().Services.ByName("other-agent"))
	_, err := s.tryService(t, webSpec("late", port(9100, ingress)))
	wantError(t, err, codes.InvalidArgument, "port '9100' is already in use by service 'agent"+asHost)

	// Its own port is no conflict.
	if _, err := s.updateServiceSpec(t, web.GetId(), webSpec("web", port(8080, ingress), image("nginx"))); err != nil {
		t.Error(err)
	}
}

func TestPublishedPorts_areRejectedOnTheHostNetwork(t *testing.T) {
	s := newSwarm(t, control.IngressNetwork())
	if err := control.EnsurePredefined(t.Context(), s.store); err != nil {
		t.Fatal(err)
	}
	const ingress, host = swarmv1.PortConfig_INGRESS, swarmv1.PortConfig_HOST
	for _, c := range []struct {
		name, network     string
		mode              swarmv1.PortConfig_PublishMode
		published, target uint32
		wantError         bool
	}{
		{"through the swarm", "host", ingress, 8080, 80, true},
		{"the same through the swarm", "host", ingress, 81, 81, true},
		{"another one of the node", "host", host, 8082, 80, true},
		{"that of the task", "host", host, 83, 83, false},
		{"any of the node", "host", host, 0, 84, false},
		{"on another network", "bridge", ingress, 8085, 80, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := webSpec(strings.ReplaceAll(c.name, " ", "-"), onNetworks(c.network), publishing(&swarmv1.PortConfig{PublishMode: c.mode, PublishedPort: c.published, TargetPort: c.target}))
			if _, err := s.tryService(t, spec); c.wantError {
				wantError(t, err, codes.InvalidArgument, fmt.Sprintf("port %d cannot be published: on the host network, a task answers on port %d of its own node; leave the port out, or publish it in host mode with the same number on both sides", c.published, c.target))
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestUpdateService_scalesServicesWithPortsAcceptedByEarlierReleases(t *testing.T) {
	s := newSwarm(t, control.IngressNetwork())
	if err := control.EnsurePredefined(t.Context(), s.store); err != nil {
		t.Fatal(err)
	}
	port := &swarmv1.PortConfig{PublishedPort: 8080, TargetPort: 80}
	fine := s.service(t, webSpec("web", onNetworks("host")))
	spec := proto.CloneOf(fine.GetSpec())
	spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{port}}
	old := &swarmv1.Service{Id: "old", Spec: proto.CloneOf(spec)}
	old.Spec.Annotations.Name = "old"
	old.Spec.Endpoint.Ports[0].PublishedPort = 8081
	s.add(t, old)
	if _, err := s.updateServiceSpec(t, fine.GetId(), spec); err == nil {
		t.Error("an update that adds an invalid port was accepted")
	}
	scaled := proto.CloneOf(old.GetSpec())
	scaled.GetReplicated().Replicas = 7
	if _, err := s.updateServiceSpec(t, "old", scaled); err != nil {
		t.Error(err)
	}
	more := proto.CloneOf(scaled)
	more.Endpoint.Ports = append(more.Endpoint.Ports, port)
	if _, err := s.updateServiceSpec(t, "old", more); err == nil {
		t.Error("a further invalid port was accepted")
	}
}

func TestRemoveService_leavesItsTasksToTheOrchestrator(t *testing.T) {
	s := newSwarm(t)
	web := s.service(t, webSpec("web"))
	s.add(t, &swarmv1.Task{Id: "t", ServiceId: web.GetId()})
	remove := &swarmv1.RemoveServiceRequest{ServiceId: web.GetId()}
	must[*swarmv1.RemoveServiceResponse](t)(s.RemoveService(t.Context(), remove))
	if s.store.View().Tasks.Get("t") == nil {
		t.Error("the service's task was removed")
	}
	_, err := s.RemoveService(t.Context(), remove)
	wantError(t, err, codes.NotFound, "service "+web.GetId()+" not found")
}

func TestGetService_insertsDefaultsOnlyInResponses(t *testing.T) {
	s := newSwarm(t)
	web := s.service(t, webSpec("web"))
	get := func(id string, defaults bool) *swarmv1.Service {
		return must[*swarmv1.GetServiceResponse](t)(s.GetService(t.Context(), &swarmv1.GetServiceRequest{ServiceId: id, InsertDefaults: defaults})).GetService()
	}
	change := &swarmv1.UpdateConfig{Parallelism: 1, Delay: &durationpb.Duration{}, Monitor: &durationpb.Duration{Seconds: 5}}
	want := webSpec("web", func(spec *swarmv1.ServiceSpec) {
		c := spec.GetTask().GetContainer()
		c.StopGracePeriod = &durationpb.Duration{Seconds: 10}
		c.PullOptions, c.DnsConfig = &swarmv1.ContainerSpec_PullOptions{}, &swarmv1.ContainerSpec_DNSConfig{}
		spec.Task.Resources, spec.Task.Placement = &swarmv1.ResourceRequirements{}, &swarmv1.Placement{}
		spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: &durationpb.Duration{Seconds: 5}}
		spec.Update, spec.Rollback = change, change
	})
	if got := get(web.GetId(), true).GetSpec(); !proto.Equal(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
	if got := get(web.GetId(), false).GetSpec(); !proto.Equal(got, webSpec("web")) {
		t.Errorf("got %v", got)
	}

	// The spec that is returned for a job can be written back.
	job := s.service(t, webSpec("job", func(spec *swarmv1.ServiceSpec) {
		spec.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
	}))
	if _, err := s.updateServiceSpec(t, job.GetId(), get(job.GetId(), true).GetSpec()); err != nil {
		t.Error(err)
	}
}

func TestListServices_filtersByRuntime(t *testing.T) {
	s := newSwarm(t,
		user("a", container(&swarmv1.ContainerSpec{})),
		user("b", &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Generic{Generic: &swarmv1.GenericRuntimeSpec{Kind: "plugin"}}}))
	for runtime, want := range map[string]string{"container": "service-a", "plugin": "service-b"} {
		got := must[*swarmv1.ListServicesResponse](t)(s.ListServices(t.Context(), &swarmv1.ListServicesRequest{
			Filters: &swarmv1.ListServicesRequest_Filters{Runtimes: []string{runtime}},
		})).GetServices()
		if len(got) != 1 || got[0].GetId() != want {
			t.Errorf("%s: got %v", runtime, got)
		}
	}
}

// Docker Engine nodes of the swarm cannot reach skep's networks, and vice versa.
func TestCreateService_rejectsIncompatibleNetworks(t *testing.T) {
	s := newSwarm(t)
	for name, carrier := range map[string]string{"ours": extension.CarrierSkep, "theirs": extension.CarrierEngines} {
		n := createNetwork(t, s, name)
		err := s.store.Update(t.Context(), func(tx *store.Tx) error {
			n := store.Copy(tx.Networks.Get(n.GetId()))
			n.DriverState = &swarmv1.Driver{Name: "overlay", Options: map[string]string{extension.OptionCarrier: carrier}}
			return tx.Update(n)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.tryService(t, webSpec("both", onNetworks("ours", "theirs")))
	wantError(t, err, codes.InvalidArgument, "no node can be in both networks ours and theirs: the first is carried by skep, "+
		"the second by engines that are in the swarm without skep; create one of them anew with --opt skep.carrier=skep or engines")
	s.service(t, webSpec("one", onNetworks("theirs")))
}
