package allocator_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// swarm is a store with a running allocator.
type swarm struct {
	*testing.T
	alloc *allocator.Allocator
	store *store.Store
}

// lead runs f together with an allocator in a synctest bubble. The allocator has no work left when
// change returns. first are objects that are there before it starts, as the cluster always is.
func lead(t *testing.T, f func(s *swarm), first ...store.Object) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &swarm{T: t, store: storetest.New(t)}
		s.create(first...)
		s.alloc = allocator.New(allocator.Config{Store: s.store})
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.alloc.Run(ctx) }()
		synctest.Wait()
		f(s)
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func (s *swarm) change(f func(tx *store.Tx) error) {
	s.Helper()
	if err := s.store.Update(s.Context(), f); err != nil {
		s.Fatal(err)
	}
	synctest.Wait()
}

func (s *swarm) create(objects ...store.Object) {
	s.Helper()
	s.change(func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
}

// run creates a task of a service on a node.
func (s *swarm) run(service, node string) (*swarmv1.Task, error) {
	s.Helper()
	var t *swarmv1.Task
	var wantError error
	s.change(func(tx *store.Tx) error {
		t = tasks.New(nil, tx.Services.Get(service), 1, node, time.Now())
		t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED}
		if wantError = s.alloc.Attach(tx, t); wantError != nil {
			return nil
		}
		return tx.Create(t)
	})
	return t, wantError
}

func (s *swarm) end(t *swarmv1.Task) {
	s.Helper()
	s.change(func(tx *store.Tx) error {
		t := store.Copy(tx.Tasks.Get(t.GetId()))
		t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_SHUTDOWN}
		return tx.Update(t)
	})
}

func overlay(subnet, gateway, vni string) *swarmv1.Network {
	return &swarmv1.Network{
		DriverState: &swarmv1.Driver{Name: "overlay", Options: map[string]string{
			"com.docker.network.driver.overlay.vxlanid_list": vni, extension.OptionCarrier: extension.CarrierSkep,
		}},
		Ipam: &swarmv1.IPAMOptions{
			Driver:  &swarmv1.Driver{Name: "default"},
			Configs: []*swarmv1.IPAMConfig{{Subnet: subnet, Gateway: gateway}},
		},
	}
}

// Everything that a stock engine needs to run a task on overlay networks.
func TestAttach_allocatesEverythingThatAnEngineNeeds(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(
			network("ingress", &swarmv1.NetworkSpec{Ingress: true, DriverConfig: &swarmv1.Driver{}, Ipam: &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{}}}),
			&swarmv1.Node{Id: "n1"})
		s.create(network("ov1", nil))
		s.create(network("bridge", &swarmv1.NetworkSpec{DriverConfig: &swarmv1.Driver{Name: "bridge"}}))
		s.create(web("web", []*swarmv1.PortConfig{{TargetPort: 80}, {TargetPort: 90, PublishMode: swarmv1.PortConfig_HOST}}, "ov1", "bridge"))
		task, err := s.run("web", "n1")
		if err != nil {
			t.Fatal(err)
		}
		view := s.store.View()
		for id, want := range map[string]*swarmv1.Network{
			"ingress": overlay("10.255.0.0/16", "10.255.0.1", "4096"),
			"ov1":     overlay("10.0.0.0/24", "10.0.0.1", "4097"),
			"bridge":  {DriverState: &swarmv1.Driver{Name: "bridge"}, Ipam: &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{}}},
		} {
			got := view.Networks.Get(id)
			same(t, id, &swarmv1.Network{DriverState: got.GetDriverState(), Ipam: got.GetIpam()}, want)
		}
		service := view.Services.Get("web")
		same(t, "the service's endpoint", service.GetEndpoint(), &swarmv1.Endpoint{
			Spec:  service.GetSpec().GetEndpoint(),
			Ports: []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 30000}, {TargetPort: 90, PublishMode: swarmv1.PortConfig_HOST}},
			VirtualIps: []*swarmv1.Endpoint_VirtualIP{
				{NetworkId: "ingress", Addr: "10.255.0.3/16"}, {NetworkId: "ov1", Addr: "10.0.0.2/24"},
			},
		})
		ingress, ov1 := view.Networks.Get("ingress"), view.Networks.Get("ov1")
		same(t, "the task", view.Tasks.Get(task.GetId()), &swarmv1.Task{
			Id: task.GetId(), Meta: task.GetMeta(), Spec: service.GetSpec().GetTask(), ServiceId: "web", Slot: 1, NodeId: "n1",
			Annotations: &swarmv1.Annotations{}, ServiceAnnotations: service.GetSpec().GetAnnotations(),
			Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED}, DesiredState: swarmv1.TaskState_RUNNING,
			Endpoint: service.GetEndpoint(),
			Networks: []*swarmv1.NetworkAttachment{
				{Network: ingress, Addresses: []string{"10.255.0.4/16"}},
				{Network: ov1, Addresses: []string{"10.0.0.3/24"}, Aliases: []string{"web-alias"}},
				{Network: view.Networks.Get("bridge"), Aliases: []string{"web-alias"}},
			},
		})
		same(t, "the node", view.Nodes.Get("n1"), &swarmv1.Node{Id: "n1", Meta: view.Nodes.Get("n1").GetMeta(), Attachments: []*swarmv1.NetworkAttachment{
			{Network: ingress, Addresses: []string{"10.255.0.2/16"}},
			{Network: ov1, Addresses: []string{"10.0.0.4/24"}},
		}})
	})
}

func TestRun_respectsRequestedResources(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(network("any", nil))
		wishes := subnets(
			&swarmv1.IPAMConfig{Subnet: "10.5.0.0/16", Range: "10.5.9.0/24", Gateway: "10.5.0.254", Reserved: map[string]string{"router": "10.5.9.0"}},
			&swarmv1.IPAMConfig{Subnet: "fd00:5::/64"})
		wishes.DriverConfig = &swarmv1.Driver{Name: "overlay", Options: map[string]string{"encrypted": "", "com.docker.network.driver.overlay.vxlanid_list": "5000"}}
		s.create(network("mine", wishes))
		s.create(network("six", subnets(&swarmv1.IPAMConfig{Subnet: "fd00:6::/64"})))
		s.create(web("web", nil, "mine"))
		task, err := s.run("web", "n1")
		if err != nil {
			t.Fatal(err)
		}
		view := s.store.View()
		got := view.Networks.Get("mine")
		same(t, "its own", got.GetIpam(), &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{Name: "default"}, Configs: []*swarmv1.IPAMConfig{
			{Subnet: "10.5.0.0/16", Range: "10.5.9.0/24", Gateway: "10.5.0.254", Reserved: map[string]string{"router": "10.5.9.0"}},
			{Subnet: "fd00:5::/64", Gateway: "fd00:5::1"},
		}})
		driver := proto.CloneOf(wishes.DriverConfig)
		driver.Options[extension.OptionCarrier] = extension.CarrierSkep
		same(t, "its driver", got.GetDriverState(), driver)
		if got := view.Networks.Get("any").GetIpam().GetConfigs()[0].GetSubnet(); got != "172.20.0.0/20" {
			t.Errorf("got the subnet %s, want 172.20.0.0/20", got)
		}
		if got := view.Networks.Get("six").GetIpam().GetConfigs()[0].GetSubnet(); got != "172.20.16.0/20" {
			t.Errorf("the IPv6 network has the IPv4 subnet %s, want 172.20.16.0/20", got)
		}
		if got := task.GetNetworks()[0].GetAddresses(); len(got) != 2 || got[0] != "10.5.9.2/16" || got[1] != "fd00:5::2/64" {
			t.Errorf("got the task's addresses %v", got)
		}
	}, &swarmv1.Cluster{Id: "c", DefaultAddressPool: []string{"172.20.0.0/15"}, SubnetSize: 20}, &swarmv1.Node{Id: "n1"})
}

func TestAttach_reportsExhaustedResources(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(
			network("ingress", &swarmv1.NetworkSpec{Ingress: true}),
			network("small", subnets(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/29"})),
			&swarmv1.Node{Id: "n1"}, &swarmv1.Node{Id: "n2"},
		)
		s.create(network("twin", subnets(&swarmv1.IPAMConfig{Subnet: "10.1.0.0/24"})))
		port := []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 8080}}
		s.create(web("web", port, "small"))
		s.create(web("other", port), web("late", nil, "twin"))
		var running []*swarmv1.Task
		for range 3 { // of six addresses, the gateway, the service and the node have one each
			task, err := s.run("web", "n1")
			if err != nil {
				t.Fatal(err)
			}
			running = append(running, task)
		}
		_, err := s.run("web", "n1")
		wantError(t, err, "all addresses of network small are in use (10.1.0.0/29): run less on it, or use one that was created with a larger --subnet")
		_, err = s.run("other", "n1")
		wantError(t, err, "service other has no addresses yet: port 8080/tcp is published by service web")
		_, err = s.run("late", "n1")
		wantError(t, err, "network twin has no subnet: subnet 10.1.0.0/24 overlaps 10.1.0.0/29 of network small")

		for _, task := range running {
			s.end(task)
		}
		// The address of a node without tasks there is released.
		for range 3 {
			if _, err := s.run("web", "n2"); err != nil {
				t.Error(err)
			}
		}
		s.change(func(tx *store.Tx) error { return tx.Delete(tx.Services.Get("web")) })
		if _, err := s.run("other", "n1"); err != nil {
			t.Error(err)
		}
	})
}

func TestRun_updatedServicesKeepTheirResources(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), network("a", nil), network("b", nil))
		s.create(web("first", []*swarmv1.PortConfig{{TargetPort: 1}}), web("web", []*swarmv1.PortConfig{{TargetPort: 80}}, "a"))
		was := s.store.View().Services.Get("web").GetEndpoint()
		s.change(func(tx *store.Tx) error {
			service := store.Copy(tx.Services.Get("web"))
			service.Spec = web("web", []*swarmv1.PortConfig{{TargetPort: 443}, {TargetPort: 80}}, "b", "a").Spec
			return tx.Update(service)
		})
		is := s.store.View().Services.Get("web").GetEndpoint()
		if len(is.GetPorts()) != 2 || is.GetPorts()[1].GetPublishedPort() != was.GetPorts()[0].GetPublishedPort() || is.GetPorts()[0].GetPublishedPort() == is.GetPorts()[1].GetPublishedPort() {
			t.Errorf("an update changed the published ports from %v to %v", was, is)
		}
		if len(is.GetVirtualIps()) != 3 || !proto.Equal(is.GetVirtualIps()[0], was.GetVirtualIps()[0]) || !proto.Equal(is.GetVirtualIps()[2], was.GetVirtualIps()[1]) {
			t.Errorf("an update changed the virtual IPs from %v to %v", was, is)
		}
	})
}

func TestRun_keepsAVirtualAddressUntilTheLastTaskHasLeftItsNetwork(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(network("old", nil), network("new", nil), &swarmv1.Node{Id: "n1"}, web("web", nil, "old"))
		virtual := func() []*swarmv1.Endpoint_VirtualIP {
			return s.store.View().Services.Get("web").GetEndpoint().GetVirtualIps()
		}
		before := virtual()[0]
		task, err := s.run("web", "n1")
		if err != nil {
			s.Fatal(err)
		}
		s.change(func(tx *store.Tx) error {
			service := store.Copy(tx.Services.Get("web"))
			service.Spec = web("web", nil, "new").Spec
			return tx.Update(service)
		})
		s.end(task) // it is not replaced yet
		if got := virtual(); len(got) != 2 || !proto.Equal(got[1], before) {
			s.Errorf("with a task in the old network, the service has %v; want a new address and %v", got, before)
		}
		s.change(func(tx *store.Tx) error {
			replaced := store.Copy(tx.Tasks.Get(task.GetId()))
			replaced.DesiredState = swarmv1.TaskState_SHUTDOWN
			return tx.Update(replaced)
		})
		if got := virtual(); len(got) != 1 || got[0].GetNetworkId() != "new" {
			s.Errorf("without a task in the old network, the service has %v", got)
		}
	})
}

func TestRun_detachesNodesFromUnusedNetworks(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), network("a", nil), network("b", nil), &swarmv1.Node{Id: "n1"})
		s.create(web("web", nil, "a"), web("other", nil, "b"))
		on := func(want ...string) {
			t.Helper()
			var got []string
			for _, a := range s.store.View().Nodes.Get("n1").GetAttachments() {
				got = append(got, a.GetNetwork().GetId())
			}
			if strings.Join(got, " ") != strings.Join(want, " ") {
				t.Errorf("the node is on %v, want %v", got, want)
			}
		}
		task, err := s.run("web", "n1")
		if err != nil {
			t.Fatal(err)
		}
		s.end(task)
		time.Sleep(10 * time.Second)
		if task, err = s.run("web", "n1"); err != nil { // its replacement
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		on("ingress", "a")
		s.end(task)
		on("ingress", "a")
		time.Sleep(time.Minute)
		synctest.Wait()
		on("ingress")

		if task, err = s.run("other", "n1"); err != nil {
			t.Fatal(err)
		}
		s.end(task)
		s.change(func(tx *store.Tx) error {
			if err := tx.Delete(tx.Services.Get("other")); err != nil {
				return err
			}
			return tx.Delete(tx.Networks.Get("b"))
		})
		on("ingress")
		s.change(func(tx *store.Tx) error { return tx.Delete(tx.Networks.Get("ingress")) })
		on()
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}))
		on("ingress")
	})
}

func TestRun_removesAttachmentsThatHaveEnded(t *testing.T) {
	lead(t, func(s *swarm) {
		attachment := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{}}}
		s.create(&swarmv1.Task{Id: "c1", Spec: attachment}, &swarmv1.Task{Id: "c2", Spec: attachment}, &swarmv1.Task{Id: "task"})
		for _, id := range []string{"c1", "task"} {
			s.end(&swarmv1.Task{Id: id})
		}
		if view := s.store.View(); view.Tasks.Get("c1") != nil || view.Tasks.Get("c2") == nil || view.Tasks.Get("task") == nil {
			t.Errorf("%d tasks remain, want only c2", view.Tasks.Len())
		}
	})
}

// A large swarm publishes a port on every node, for a service with many tasks.
func TestRun_hasIngressAddressesForThousands(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), web("web", []*swarmv1.PortConfig{{TargetPort: 80}}))
		var nodes []store.Object
		for i := range 1000 {
			nodes = append(nodes, &swarmv1.Node{Id: fmt.Sprint("n", i)})
		}
		s.create(nodes...)
		for n := range s.store.View().Nodes.All() {
			if len(n.GetAttachments()) != 1 {
				t.Fatalf("node %s has no address in the ingress network", n.GetId())
			}
		}
		if _, err := s.run("web", "n999"); err != nil {
			t.Error(err)
		}
	})
}

func TestRun_choosesTheCarrierOfNewNetworks(t *testing.T) {
	lead(t, func(s *swarm) {
		plugins := func(types ...string) *swarmv1.NodeDescription {
			d := &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{}}
			for _, kind := range types {
				d.Engine.Plugins = append(d.Engine.Plugins, &swarmv1.PluginDescription{Type: kind, Name: "x"})
			}
			return d
		}
		carrier := func(id string) string {
			return s.store.View().Networks.Get(id).GetDriverState().GetOptions()[extension.OptionCarrier]
		}
		s.create(&swarmv1.Node{Id: "n1", Description: plugins("Network", "Engine API")}, network("before", nil))
		if got := carrier("before"); got != extension.CarrierSkep {
			t.Errorf("all nodes run skep: got the carrier %q", got)
		}
		manager := &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_MANAGER}
		s.create(&swarmv1.Node{Id: "refused", Spec: manager, Description: plugins("Network")})
		s.create(network("later", nil))
		if got := carrier("later"); got != extension.CarrierSkep {
			t.Errorf("an engine was refused as a manager: got the carrier %q", got)
		}
		own := &swarmv1.NetworkSpec{DriverConfig: &swarmv1.Driver{Name: "overlay", Options: map[string]string{extension.OptionCarrier: extension.CarrierSkep}}}
		s.create(&swarmv1.Node{Id: "n2", Description: plugins("Network")})
		s.create(network("after", nil))
		s.create(network("own", own))
		if after, own := carrier("after"), carrier("own"); after != extension.CarrierEngines || own != extension.CarrierSkep {
			t.Errorf("one node runs Docker's swarm mode: got the carriers %q and %q", after, own)
		}
	})
}

func TestAttach_leavesANodeAloneThatNeedsNoAddress(t *testing.T) {
	lead(t, func(s *swarm) {
		engine := &swarmv1.EngineDescription{Plugins: extension.Capabilities{Skep: true, Networks: true}.Plugins()}
		byEngines := &swarmv1.Driver{Name: "overlay", Options: map[string]string{extension.OptionCarrier: extension.CarrierEngines}}
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), network("a", nil),
			network("old", &swarmv1.NetworkSpec{DriverConfig: byEngines}),
			&swarmv1.Node{Id: "n1", Description: &swarmv1.NodeDescription{Engine: engine}})
		s.create(web("web", []*swarmv1.PortConfig{{TargetPort: 80}}, "a"), web("other", nil, "old"))
		before := s.store.View().Nodes.Get("n1")
		if _, err := s.run("web", "n1"); err != nil || s.store.View().Nodes.Get("n1") != before {
			t.Errorf("got error %v and the node %v, want it unchanged", err, s.store.View().Nodes.Get("n1"))
		}
		if _, err := s.run("other", "n1"); err != nil || len(s.store.View().Nodes.Get("n1").GetAttachments()) != 2 {
			t.Errorf("got error %v and the node %v, want an address in the engines' network", err, s.store.View().Nodes.Get("n1"))
		}
	})
}

func TestAllocator_returnsAChosenPortAfterARollback(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), &swarmv1.Node{Id: "n1"})
		s.create(web("web", []*swarmv1.PortConfig{{TargetPort: 80}}))
		task, err := s.run("web", "n1")
		if err != nil {
			t.Fatal(err)
		}
		for _, target := range []uint32{81, 80} {
			s.change(func(tx *store.Tx) error {
				service := store.Copy(tx.Services.Get("web"))
				service.Spec = web("web", []*swarmv1.PortConfig{{TargetPort: target}}).GetSpec()
				return tx.Update(service)
			})
		}
		same(t, "the port", s.store.View().Services.Get("web").GetEndpoint().GetPorts()[0], task.GetEndpoint().GetPorts()[0])
	})
}

func TestAttach_keepsTheTargetsOfAnEarlierTask(t *testing.T) {
	type ports = []*swarmv1.PortConfig
	lead(t, func(s *swarm) {
		s.create(network("ingress", &swarmv1.NetworkSpec{Ingress: true}), &swarmv1.Node{Id: "n1"})
		s.create(web("web", ports{{PublishedPort: 1, TargetPort: 8080}, {PublishedPort: 20, TargetPort: 82}, {TargetPort: 84}}))
		earlier := web("web", ports{
			{PublishedPort: 1, TargetPort: 81}, {PublishedPort: 2, TargetPort: 82}, {PublishedPort: 3, TargetPort: 83},
		})
		task := tasks.New(nil, earlier, 1, "n1", time.Now())
		s.change(func(tx *store.Tx) error { return s.alloc.Attach(tx, task) })
		want := ports{{PublishedPort: 1, TargetPort: 81}, {PublishedPort: 20, TargetPort: 82}}
		same(t, "the ports", &swarmv1.Endpoint{Ports: task.GetEndpoint().GetPorts()}, &swarmv1.Endpoint{Ports: want})
	})
}
