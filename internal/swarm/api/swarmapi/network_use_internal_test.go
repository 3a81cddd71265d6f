package swarmapi

import (
	"context"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/network"
	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// networkUsers is a swarm with the network red. Each node is named for what it has there.
type networkUsers struct{ swarmv1.ControlClient }

func inRed() []*swarmv1.NetworkAttachment {
	return []*swarmv1.NetworkAttachment{{Network: &swarmv1.Network{Id: "red"}, Addresses: []string{"10.0.0.2/24"}}}
}

func (networkUsers) ListNodes(
	context.Context, *swarmv1.ListNodesRequest, ...grpc.CallOption,
) (*swarmv1.ListNodesResponse, error) {
	return &swarmv1.ListNodesResponse{Nodes: []*swarmv1.Node{
		{Id: "address", Attachments: inRed()}, {Id: "task"}, {Id: "container"}, {Id: "failed"}, {Id: "nothing"},
	}}, nil
}

func (networkUsers) ListServices(
	context.Context, *swarmv1.ListServicesRequest, ...grpc.CallOption,
) (*swarmv1.ListServicesResponse, error) {
	spec := &swarmv1.ServiceSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "red"}}}
	return &swarmv1.ListServicesResponse{Services: []*swarmv1.Service{{Id: "web", Spec: spec}}}, nil
}

func (networkUsers) ListTasks(
	_ context.Context, r *swarmv1.ListTasksRequest, _ ...grpc.CallOption,
) (*swarmv1.ListTasksResponse, error) {
	if len(r.GetFilters().GetRuntimes()) > 0 {
		return &swarmv1.ListTasksResponse{Tasks: []*swarmv1.Task{{NodeId: "container", Networks: inRed()}}}, nil
	}
	return &swarmv1.ListTasksResponse{Tasks: []*swarmv1.Task{
		{ServiceId: "web", NodeId: "task", Networks: inRed()},
		{ServiceId: "web", NodeId: "failed", Networks: inRed(), Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}},
	}}, nil
}

func TestDescribeNetwork_hasTheNodesThatUseItAsPeers(t *testing.T) {
	var red network.Inspect
	red.ID = "red"
	if err := describeNetwork(t.Context(), networkUsers{}, &red); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, peer := range red.Peers {
		got = append(got, peer.Name)
	}
	if want := []string{"address", "task", "container"}; !slices.Equal(got, want) {
		t.Errorf("the peers are %v, want %v", got, want)
	}
}
