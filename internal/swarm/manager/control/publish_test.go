package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func withBoundPort(s *swarmv1.ServiceSpec) {
	s.Annotations.Labels = map[string]string{skeplabel.Publish: "127.0.0.1:80"}
	s.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{
		{PublishedPort: 80, TargetPort: 80, PublishMode: swarmv1.PortConfig_HOST},
	}}
}

func skepNode(id string, role swarmv1.NodeRole, supportsPublish bool) *swarmv1.Node {
	n := node(id, role)
	can := extension.Capabilities{Skep: true, CanManage: true, Publish: supportsPublish}
	n.Description = &swarmv1.NodeDescription{Hostname: id, Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()}}
	return n
}

const oldManager = "node old does not support the label skep.publish, and as a manager would open the ports on " +
	"all addresses: upgrade skep there, or make it a worker"

func TestBoundPorts_areRefusedWhileAManagerWouldIgnoreThem(t *testing.T) {
	s := newSwarm(t, skepNode("new", swarmv1.NodeRole_MANAGER, true))
	id := s.service(t, webSpec("web", withBoundPort)).GetId()
	s.add(t, skepNode("old", swarmv1.NodeRole_MANAGER, false))

	_, err := s.tryService(t, webSpec("other", withBoundPort))
	wantError(t, err, codes.FailedPrecondition, oldManager)
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web", withBoundPort, image("other"))))
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web")))
	_, err = s.updateServiceSpec(t, id, webSpec("web", withBoundPort))
	wantError(t, err, codes.FailedPrecondition, oldManager)
	_, err = s.rollBack(t, id)
	wantError(t, err, codes.FailedPrecondition, oldManager)
}

func TestBoundPorts_preventThePromotionOfAnOlderWorker(t *testing.T) {
	s := newSwarm(t, skepNode("new", swarmv1.NodeRole_WORKER, true), skepNode("old", swarmv1.NodeRole_WORKER, false))
	s.service(t, webSpec("web", withBoundPort))
	promote := func(id string) error {
		stored := s.store.View().Nodes.Get(id)
		spec := proto.CloneOf(stored.GetSpec())
		spec.DesiredRole = swarmv1.NodeRole_MANAGER
		request := &swarmv1.UpdateNodeRequest{NodeId: id, NodeVersion: stored.GetMeta().GetVersion(), Spec: spec}
		_, err := s.UpdateNode(t.Context(), request)
		return err
	}
	wantError(t, promote("old"), codes.FailedPrecondition, oldManager)
	if err := promote("new"); err != nil {
		t.Error(err)
	}
}

func TestReadSocket_isRefusedWhileAManagerWouldIgnoreIt(t *testing.T) {
	const refusal = "node old does not support the label skep.socket=read, and as a manager could give tasks the " +
		"full socket: upgrade skep there, or make it a worker"
	reads := func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().Labels = map[string]string{skeplabel.Socket: skeplabel.SocketRead}
	}
	s := newSwarm(t, skepNode("old", swarmv1.NodeRole_MANAGER, true))
	_, err := s.tryService(t, webSpec("web", reads))
	wantError(t, err, codes.FailedPrecondition, refusal)

	s = newSwarm(t, skepNode("old", swarmv1.NodeRole_WORKER, true))
	s.service(t, webSpec("web", reads))
	stored := s.store.View().Nodes.Get("old")
	spec := proto.CloneOf(stored.GetSpec())
	spec.DesiredRole = swarmv1.NodeRole_MANAGER
	request := &swarmv1.UpdateNodeRequest{NodeId: "old", NodeVersion: stored.GetMeta().GetVersion(), Spec: spec}
	_, err = s.UpdateNode(t.Context(), request)
	wantError(t, err, codes.FailedPrecondition, refusal)
}

func TestTmpfsOwner_isRefusedWhileAManagerWouldIgnoreIt(t *testing.T) {
	s := newSwarm(t, skepNode("old", swarmv1.NodeRole_MANAGER, true))
	_, err := s.tryService(t, webSpec("web", func(s *swarmv1.ServiceSpec) {
		options := &swarmv1.Mount_TmpfsOptions{Options: `[["uid","5"]]`}
		s.Task.GetContainer().Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_TMPFS, Target: "/run", TmpfsOptions: options}}
	}))
	wantError(t, err, codes.FailedPrecondition, "node old does not support a tmpfs with uid or gid, and as a manager "+
		"could start tasks without that owner: upgrade skep there, or make it a worker")
}

func TestBoundPorts_areRefusedOnTheHostNetwork(t *testing.T) {
	spec := &swarmv1.NetworkSpec{Annotations: called("host"), DriverConfig: &swarmv1.Driver{Name: "host"}}
	s := newSwarm(t, &swarmv1.Network{Id: "hostid", Spec: spec})
	_, err := s.tryService(t, webSpec("web", withBoundPort, func(s *swarmv1.ServiceSpec) {
		s.Task.Networks = []*swarmv1.NetworkAttachmentConfig{{Target: "hostid"}}
	}))
	wantError(t, err, codes.InvalidArgument,
		"label skep.publish: on the host network, the task's program chooses the addresses on which it listens")
}
