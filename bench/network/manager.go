package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/networkdb"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// The large network.
const (
	crowded         = "crowded"
	subnet          = "10.0.0.0/8"
	vni             = "4097"
	servicesThere   = 1000
	tasksOfEach     = 10
	nodesThere      = 100
	optionVNI       = "com.docker.network.driver.overlay.vxlanid_list"
	tasksAtOneWrite = 1000
)

func nodeID(i int) string { return fmt.Sprintf("node%021d", i) }

func serviceAddress(i int) netip.Addr { return addressOf(1, i) }

func taskAddress(service, task int) netip.Addr { return addressOf(100+task, service) }

// singleNodeRaft is a Raft quorum of one.
type singleNodeRaft uint64

func (m *singleNodeRaft) Propose(_ *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	*m++
	done(uint64(*m), nil)
}

// largeNetwork returns the state of a swarm with the large network.
func largeNetwork(ctx context.Context) (*store.Store, error) {
	s := store.New()
	s.Lead(new(singleNodeRaft), 0)
	objects := []store.Object{&swarmv1.Network{
		Id: crowded, Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: crowded}},
		DriverState: &swarmv1.Driver{Name: "overlay", Options: map[string]string{optionVNI: vni}},
		Ipam:        &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: subnet}}},
	}}
	for i := range nodesThere {
		tunnel := netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})
		objects = append(objects, &swarmv1.Node{
			Id: nodeID(i), Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
			Description: &swarmv1.NodeDescription{Hostname: fmt.Sprint("host-", i), Engine: &swarmv1.EngineDescription{
				Plugins: extension.Capabilities{Networks: true, TunnelAddress: tunnel.String()}.Plugins(),
			}},
		})
	}
	for i := range servicesThere {
		name := fmt.Sprint("service-", i)
		id := fmt.Sprintf("service%018d", i)
		objects = append(objects, &swarmv1.Service{
			Id: id, Spec: &swarmv1.ServiceSpec{
				Annotations: &swarmv1.Annotations{Name: name},
				Task:        &swarmv1.TaskSpec{Networks: []*swarmv1.NetworkAttachmentConfig{{Target: crowded}}},
			},
			Endpoint: &swarmv1.Endpoint{VirtualIps: []*swarmv1.Endpoint_VirtualIP{{NetworkId: crowded, Addr: serviceAddress(i).String() + "/8"}}},
		})
		for k := range tasksOfEach {
			objects = append(objects, &swarmv1.Task{
				Id: fmt.Sprintf("task%021d", i*tasksOfEach+k), NodeId: nodeID((i*tasksOfEach + k) % nodesThere), ServiceId: id, Slot: uint64(k + 1),
				ServiceAnnotations: &swarmv1.Annotations{Name: name},
				DesiredState:       swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
				Networks: []*swarmv1.NetworkAttachment{{
					Network: &swarmv1.Network{Id: crowded}, Addresses: []string{taskAddress(i, k).String() + "/8"},
				}},
			})
		}
	}
	for len(objects) > 0 {
		some := objects[:min(tasksAtOneWrite, len(objects))]
		objects = objects[len(some):]
		if err := s.Update(ctx, func(tx *store.Tx) error {
			for _, o := range some {
				if err := tx.Create(o); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// manager serves the network state to one node.
type manager struct {
	server  *grpc.Server
	stop    context.CancelFunc
	parts   sync.WaitGroup
	applied chan time.Duration // from the node's call until its kernel has the complete state
}

// manage serves a state on a socket. A new manager sends the complete state.
func manage(ctx context.Context, s *store.Store, socket string) (*manager, error) {
	_ = os.Remove(socket)
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	m := &manager{stop: stop, applied: make(chan time.Duration, 1)}
	m.server = grpc.NewServer(grpc.StreamInterceptor(func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
		return serve(service, &call{ServerStream: stream, manager: m, began: time.Now()})
	}))
	feeder := networkdb.New(networkdb.Config{Store: s, HasLeader: func() bool { return true }})
	skepv1.RegisterNetworksServer(m.server, feeder)
	m.parts.Go(func() { _ = feeder.Run(ctx) })
	m.parts.Go(func() { _ = m.server.Serve(l) })
	return m, nil
}

// syncAll waits until the node has the complete state, and returns how long that took.
func (m *manager) syncAll(ctx context.Context) (time.Duration, error) {
	select {
	case took := <-m.applied:
		return took, nil
	case <-time.After(time.Minute):
		return 0, errors.New("the node did not acknowledge the complete state")
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (m *manager) close() {
	m.stop()
	m.server.Stop()
	m.parts.Wait()
}

// call is the node's call. Its first message contains the version that the node already has.
type call struct {
	grpc.ServerStream
	manager *manager
	began   time.Time
	words   int
}

func (c *call) Context() context.Context {
	return rpc.WithCaller(c.ServerStream.Context(), rpc.Caller{NodeID: nodeID(0)})
}

func (c *call) RecvMsg(m any) error {
	err := c.ServerStream.RecvMsg(m)
	if r, ok := m.(*skepv1.FollowRequest); ok && err == nil {
		if c.words++; c.words > 1 && r.GetVersions()[crowded] != 0 {
			select {
			case c.manager.applied <- time.Since(c.began):
			default:
			}
		}
	}
	return err
}
