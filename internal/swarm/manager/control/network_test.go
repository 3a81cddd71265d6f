package control_test

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func createNetwork(t testing.TB, s *swarm, name string) *swarmv1.Network {
	t.Helper()
	return must[*swarmv1.CreateNetworkResponse](t)(s.CreateNetwork(t.Context(), &swarmv1.CreateNetworkRequest{
		Spec: &swarmv1.NetworkSpec{Annotations: called(name), DriverConfig: &swarmv1.Driver{Name: "overlay"}},
	})).GetNetwork()
}

func TestNetwork_isFoundByIDAndByName(t *testing.T) {
	s := newSwarm(t)
	created := createNetwork(t, s, "ov1")
	for _, req := range []*swarmv1.GetNetworkRequest{{NetworkId: created.GetId()}, {Name: "ov1"}} {
		if got := must[*swarmv1.GetNetworkResponse](t)(s.GetNetwork(t.Context(), req)); got.GetNetwork().GetId() != created.GetId() {
			t.Errorf("%v: got %v", req, got)
		}
	}
	_, err := s.GetNetwork(t.Context(), &swarmv1.GetNetworkRequest{Name: "nope"})
	wantError(t, err, codes.NotFound, "network nope not found")
}

func TestCreateNetwork_rejectsDuplicates(t *testing.T) {
	ingress := control.IngressNetwork()
	s := newSwarm(t, ingress)
	createNetwork(t, s, "ov1")
	_, err := s.CreateNetwork(t.Context(), &swarmv1.CreateNetworkRequest{Spec: &swarmv1.NetworkSpec{Annotations: called("ov1")}})
	wantError(t, err, codes.AlreadyExists, "network with name ov1 already exists")
	_, err = s.CreateNetwork(t.Context(), &swarmv1.CreateNetworkRequest{Spec: &swarmv1.NetworkSpec{Annotations: called("second"), Ingress: true}})
	wantError(t, err, codes.AlreadyExists, "ingress network ("+ingress.GetId()+") is already present")
}

func TestCreateNetwork_rejectsOverlappingSubnets(t *testing.T) {
	given := &swarmv1.Network{Id: "given", Spec: &swarmv1.NetworkSpec{Annotations: called("given")},
		Ipam: &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: "10.0.1.0/24"}}}}
	s := newSwarm(t, given)
	create := func(name, driver string, subnets ...string) error {
		spec := &swarmv1.NetworkSpec{Annotations: called(name), DriverConfig: &swarmv1.Driver{Name: driver}, Ipam: &swarmv1.IPAMOptions{}}
		for _, subnet := range subnets {
			spec.Ipam.Configs = append(spec.Ipam.Configs, &swarmv1.IPAMConfig{Subnet: subnet})
		}
		_, err := s.CreateNetwork(t.Context(), &swarmv1.CreateNetworkRequest{Spec: spec})
		return err
	}
	wantError(t, create("a", "overlay", "10.0.0.0/16"), codes.InvalidArgument, "invalid pool request: Pool overlaps with other one on this address space: subnet 10.0.0.0/16 overlaps 10.0.1.0/24 of network given: choose another one")
	wantError(t, create("a", "overlay", "10.5.0.0/24", "10.5.0.0/16"), codes.InvalidArgument, "invalid pool request: Pool overlaps with other one on this address space: subnet 10.5.0.0/16 overlaps another one of the same network")
	if err := create("b", "overlay", "10.5.0.0/24"); err != nil {
		t.Error(err)
	}
	wantError(t, create("d", "overlay", "10.5.0.0/24"), codes.InvalidArgument, "invalid pool request: Pool overlaps with other one on this address space: subnet 10.5.0.0/24 overlaps 10.5.0.0/24 of network b: choose another one")
}

// docker stack rm removes the services, and immediately afterwards their networks.
func TestRemoveNetwork_doesNotWaitForTasksOfRemovedServices(t *testing.T) {
	s := newSwarm(t)
	n := createNetwork(t, s, "ov1")
	attached := []*swarmv1.NetworkAttachmentConfig{{Target: n.GetId()}}
	s.add(t, &swarmv1.Task{Id: "task", ServiceId: "gone", DesiredState: swarmv1.TaskState_RUNNING, Spec: &swarmv1.TaskSpec{Networks: attached}})
	if _, err := s.RemoveNetwork(t.Context(), &swarmv1.RemoveNetworkRequest{NetworkId: n.GetId()}); err != nil {
		t.Error(err)
	}
}

func TestRemoveNetwork_failsWhileInUse(t *testing.T) {
	ingress := control.IngressNetwork()
	s := newSwarm(t, ingress)
	if err := control.EnsurePredefined(t.Context(), s.store); err != nil {
		t.Fatal(err)
	}
	bridge := s.store.View().Networks.ByName("bridge")
	used := createNetwork(t, s, "ov1")
	attached := &swarmv1.NetworkAttachmentConfig{Target: used.GetId()}
	web := user("web", &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{attached}})
	web.Spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80}}}
	s.add(t, web)

	remove := func(n *swarmv1.Network) error {
		_, err := s.RemoveNetwork(t.Context(), &swarmv1.RemoveNetworkRequest{NetworkId: n.GetId()})
		return err
	}
	wantError(t, remove(used), codes.FailedPrecondition, "network "+used.GetId()+" is in use by service service-web")
	wantError(t, remove(ingress), codes.FailedPrecondition, "ingress network cannot be removed because service service-web depends on it")
	wantError(t, remove(bridge), codes.FailedPrecondition, "network "+bridge.GetId()+" is one that every node has by itself and cannot be removed")
	s.remove(t, web)

	task := &swarmv1.Task{
		Id: "task", DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
		Spec:     &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{attached}},
		Networks: []*swarmv1.NetworkAttachment{{Network: used}},
	}
	s.add(t, task)
	wantError(t, remove(used), codes.FailedPrecondition, "network "+used.GetId()+" is in use by task task")
	s.remove(t, task)

	for _, n := range []*swarmv1.Network{used, ingress} {
		if err := remove(n); err != nil {
			t.Error(err)
		}
	}
}

func TestEnsurePredefined_addsWhatIsMissing(t *testing.T) {
	s := newSwarm(t)
	for range 2 {
		if err := control.EnsurePredefined(t.Context(), s.store); err != nil {
			t.Fatal(err)
		}
	}
	if view := s.store.View(); view.Networks.Len() != 2 || view.Networks.ByName("host") == nil || view.Networks.ByName("bridge") == nil {
		t.Errorf("got %d networks", view.Networks.Len())
	}
}

func TestCreateNetwork_refusesAnMTUWithWhichNoTaskCouldStart(t *testing.T) {
	stock := &swarmv1.Node{Id: "stock", Description: &swarmv1.NodeDescription{
		Engine: &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{{Type: "Network", Name: "overlay"}}},
	}}
	for _, row := range []struct {
		mtu, driver, carrier  string
		isIngress, hasEngines bool
		want                  string // "refused", "warning" or nothing
	}{
		{mtu: ""}, {mtu: "576"}, {mtu: "65535"}, {mtu: "1400", isIngress: true}, {mtu: "big", driver: "bridge"},
		{mtu: "big", want: "refused"}, {mtu: "-1", want: "refused"}, {mtu: "0", want: "refused"},
		{mtu: "575", want: "refused"}, {mtu: "65536", driver: "overlay", want: "refused"},
		{mtu: "big", isIngress: true, want: "warning"},
		{mtu: "0", hasEngines: true, want: "warning"}, {mtu: "0", carrier: "engines", want: "warning"},
		{mtu: "0", hasEngines: true, carrier: "skep", want: "refused"}, {mtu: "-1", hasEngines: true, want: "refused"},
	} {
		t.Run(fmt.Sprint(row), func(t *testing.T) {
			s := newSwarm(t)
			if row.hasEngines {
				s.add(t, store.Copy(stock))
			}
			options := map[string]string{"com.docker.network.driver.mtu": row.mtu, "skep.carrier": row.carrier}
			spec := &swarmv1.NetworkSpec{
				Annotations: called("net"), Ingress: row.isIngress,
				DriverConfig: &swarmv1.Driver{Name: row.driver, Options: options},
			}
			_, err := s.CreateNetwork(t.Context(), &swarmv1.CreateNetworkRequest{Spec: spec})
			if row.want == "refused" {
				wantError(t, err, codes.InvalidArgument, fmt.Sprintf("option com.docker.network.driver.mtu: %q is no "+
					"MTU between 576 and 65535: give such a number, or leave the option out", row.mtu))
				return
			}
			if warning := validate.MTUWarning(spec); err != nil || (warning != "") != (row.want == "warning") {
				t.Errorf("got the error %v and the warning %q", err, warning)
			}
		})
	}
}
