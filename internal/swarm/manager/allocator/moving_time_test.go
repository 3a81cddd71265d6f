package allocator_test

import (
	"net/netip"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// stockNode returns a node that is a Docker Engine, and skepNode one of skep.
func stockNode(id string) *swarmv1.Node { return nodeWith(id, "Network") }
func skepNode(id string) *swarmv1.Node  { return nodeWith(id, "Network", "Engine API") }

func nodeWith(id string, plugins ...string) *swarmv1.Node {
	d := &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{}}
	for _, kind := range plugins {
		d.Engine.Plugins = append(d.Engine.Plugins, &swarmv1.PluginDescription{Type: kind, Name: "x"})
	}
	return &swarmv1.Node{Id: id, Description: d}
}

// label sets the cluster's label for a takeover.
func (s *swarm) label(value string) {
	s.Helper()
	s.change(func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get("c"))
		c.Spec = &swarmv1.ClusterSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{skeplabel.Takeover: value}}}
		return tx.Update(c)
	})
}

func (s *swarm) options(network string) map[string]string {
	return s.store.View().Networks.Get(network).GetDriverState().GetOptions()
}

// wantIn checks in which subnet the address of a service or a task is.
func (s *swarm) wantIn(subnet string, addresses ...string) {
	s.Helper()
	for _, text := range addresses {
		if p, err := netip.ParsePrefix(text); err != nil || !netip.MustParsePrefix(subnet).Contains(p.Addr()) {
			s.Errorf("got the address %s, want one in %s", text, subnet)
		}
	}
}

func virtualIPs(s *swarm, service string) (all []string) {
	for _, v := range s.store.View().Services.Get(service).GetEndpoint().GetVirtualIps() {
		all = append(all, v.GetAddr())
	}
	return all
}

func TestRun_extendsNetworksOfEnginesWhileTasksMove(t *testing.T) {
	lead(t, func(s *swarm) {
		const old, moved = "10.0.0.0/24", "10.0.1.0/24"
		s.create(&swarmv1.Cluster{Id: "c"}, stockNode("engine"), skepNode("skep"))
		s.create(network("a", nil), web("web", nil, "a"))
		before, err := s.run("web", "engine")
		if err != nil {
			t.Fatal(err)
		}
		s.label(skeplabel.TakeoverOpen)
		if got := s.options("a")[extension.OptionCarrier]; got != extension.CarrierEngines {
			t.Errorf("the carrier became %q before tasks move", got)
		}

		s.label(skeplabel.TakeoverTasks)
		if got := s.options("a"); got[extension.OptionCarrier] != extension.CarrierBoth || got[extension.OptionSubnet] != moved {
			t.Errorf("got the options %v", got)
		}
		if got := virtualIPs(s, "web"); len(got) != 2 {
			t.Errorf("got the virtual IPs %v, want one in each part", got)
		} else {
			s.wantIn(old, got[0])
			s.wantIn(moved, got[1])
		}
		after, err := s.run("web", "skep")
		if err != nil {
			t.Fatal(err)
		}
		s.wantIn(old, before.GetNetworks()[0].GetAddresses()...)
		s.wantIn(moved, after.GetNetworks()[0].GetAddresses()...)
		s.wantIn(moved, s.store.View().Nodes.Get("skep").GetAttachments()[0].GetAddresses()...)
		s.create(network("b", nil))
		if got := s.options("b")[extension.OptionCarrier]; got != extension.CarrierSkep {
			t.Errorf("a new network is carried by %q, want skep", got)
		}

		s.end(before)
		s.change(func(tx *store.Tx) error { return tx.Delete(tx.Nodes.Get("engine")) })
		want := overlay(moved, "10.0.1.1", "4096")
		got := s.store.View().Networks.Get("a")
		same(t, "the network without engines", &swarmv1.Network{DriverState: got.GetDriverState(), Ipam: got.GetIpam()}, want)
		if got := virtualIPs(s, "web"); len(got) != 1 {
			t.Errorf("got the virtual IPs %v, want one", got)
		} else {
			s.wantIn(moved, got[0])
		}
		last, err := s.run("web", "skep")
		if err != nil {
			t.Fatal(err)
		}
		s.wantIn(moved, last.GetNetworks()[0].GetAddresses()...)
		if last.GetNetworks()[0].GetAddresses()[0] == after.GetNetworks()[0].GetAddresses()[0] {
			t.Error("two tasks have the same address")
		}
		s.end(after)
		s.end(last)
	})
}

// A new leader must not give away the addresses of tasks that have moved.
func TestRun_readsBothPartsOfANetwork(t *testing.T) {
	moving := overlay("10.0.0.0/24", "10.0.0.1", "4097")
	moving.Id, moving.Spec = "a", &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "a"}}
	moving.DriverState.Options[extension.OptionCarrier] = extension.CarrierBoth
	moving.DriverState.Options[extension.OptionSubnet] = "10.0.1.0/24"
	lead(t, func(s *swarm) {
		s.create(network("b", nil))
		if got := s.store.View().Networks.Get("b").GetIpam().GetConfigs()[0].GetSubnet(); got == "10.0.1.0/24" {
			t.Errorf("two networks have the subnet %s", got)
		}
		task, err := s.run("web", "skep")
		if err != nil {
			t.Fatal(err)
		}
		s.wantIn("10.0.1.0/24", task.GetNetworks()[0].GetAddresses()...)
	}, stockNode("engine"), skepNode("skep"), moving, web("web", nil, "a"))
}

// Engines attach the containers of skep's tasks to their part of a network. Users cannot.
func TestAttachNetwork_allowsEnginesToAttachTasksThatHaveMoved(t *testing.T) {
	lead(t, func(s *swarm) {
		s.create(&swarmv1.Cluster{Id: "c"}, stockNode("engine"), skepNode("skep"), network("a", nil))
		attach := func(node string) error {
			ctx := rpc.WithCaller(t.Context(), rpc.Caller{NodeID: node})
			_, err := s.alloc.AttachNetwork(ctx, &swarmv1.AttachNetworkRequest{Config: &swarmv1.NetworkAttachmentConfig{Target: "a"}})
			return err
		}
		if err := attach("engine"); status.Code(err) != codes.PermissionDenied {
			t.Errorf("before tasks move: %v", err)
		}
		s.label(skeplabel.TakeoverTasks)
		if err := attach("engine"); err != nil {
			t.Errorf("while tasks move: %v", err)
		}
		if err := attach("skep"); status.Code(err) != codes.PermissionDenied {
			t.Errorf("from a node of skep: %v", err)
		}
	})
}

// An engine without an address of its own in a network rejects the containers of skep's tasks there.
func TestAttach_givesAnAddressToAnEngineWithTheDriverOfSkep(t *testing.T) {
	lead(t, func(s *swarm) {
		engine := stockNode("engine")
		engine.Description.Engine.Plugins[0].Name = extension.CarrierSkep
		s.create(&swarmv1.Cluster{Id: "c"}, engine)
		s.create(network("a", nil), web("web", nil, "a"))
		s.label(skeplabel.TakeoverTasks)
		if _, err := s.run("web", "engine"); err != nil {
			t.Fatal(err)
		}
		if got := s.store.View().Nodes.Get("engine").GetAttachments(); len(got) != 1 {
			t.Errorf("the engine has the addresses %v, want one", got)
		}
	})
}
