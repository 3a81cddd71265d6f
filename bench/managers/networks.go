package managers

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/network/networkclient"
	"github.com/skep/skep/internal/swarm/node"
)

// witnessEvery says how many nodes keep the members of their networks: one of that many. The others receive and
// acknowledge the same messages. A thousand nodes would keep 25 million members in this one process.
const witnessEvery = 100

// follower follows a node's networks, without a kernel to apply them to.
type follower struct {
	mu    sync.Mutex
	ready map[string]map[string]int // ready members by network and service; guarded by mu
}

// Follow implements node.Networks.
func (f *follower) Follow(ctx context.Context, m node.NetworkMember) {
	networkclient.New(networkclient.Config{Connect: m.Connect, Apply: f.count}).Run(ctx)
}

// Leave implements node.Networks.
func (*follower) Leave() {}

// Keys implements node.Networks.
func (*follower) Keys() (now, other string) {
	return base64.StdEncoding.EncodeToString(make([]byte, 32)), ""
}

func (f *follower) count(s networkclient.State, changed []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range changed {
		if s[id] == nil {
			delete(f.ready, id)
			continue
		}
		ready := map[string]int{}
		for service := range s[id].Services {
			ready[service] = 0
		}
		for _, m := range s[id].Members {
			if m.GetState() == skepv1.Member_READY {
				ready[m.GetServiceId()]++
			}
		}
		f.ready[id] = ready
	}
}

// knows returns an error unless the node knows that many ready tasks of each service in its networks.
func (f *follower) knows(replicas int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.ready) == 0 {
		return errors.New("a node has received none of its networks")
	}
	for _, services := range f.ready {
		for service, ready := range services {
			if ready != replicas {
				return fmt.Errorf("a node knows %d of %d tasks of service %s", ready, replicas, service)
			}
		}
	}
	return nil
}

// dropMembers makes a connection discard the members and hosts of networks before they are decoded.
func dropMembers() grpc.DialOption {
	codec := versionsCodec{&sync.Pool{New: func() any { return new([]byte) }}}
	return grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn,
		method string, next grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		if method == skepv1.Networks_Follow_FullMethodName {
			options = append(options, grpc.ForceCodecV2(codec))
		}
		return next(ctx, desc, conn, method, options...)
	})
}

// versionsCodec decodes of each update of a network only what a node needs to acknowledge it.
type versionsCodec struct {
	buffers *sync.Pool // of *[]byte; the pool of gRPC would clear a megabyte for each message
}

// Numbers of fields in networks.proto.
const (
	networksField   = 2 // of FollowResponse
	lastHeaderField = 3 // of NetworkUpdate: id, version, complete
)

func (versionsCodec) Name() string { return "proto" }

func (versionsCodec) Marshal(v any) (mem.BufferSlice, error) {
	wire, err := proto.Marshal(v.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(wire)}, err
}

func (c versionsCodec) Unmarshal(data mem.BufferSlice, v any) error {
	buffer := c.buffers.Get().(*[]byte)
	defer c.buffers.Put(buffer)
	*buffer = slices.Grow((*buffer)[:0], data.Len())[:data.Len()]
	data.CopyTo(*buffer)
	var kept []byte
	for wire := *buffer; len(wire) > 0; {
		number, _, size := protowire.ConsumeField(wire)
		if size < 0 {
			return protowire.ParseError(size)
		}
		if number == networksField {
			update, _ := protowire.ConsumeBytes(wire[protowire.SizeTag(number):])
			kept = protowire.AppendBytes(protowire.AppendTag(kept, number, protowire.BytesType), headerOf(update))
		} else {
			kept = append(kept, wire[:size]...)
		}
		wire = wire[size:]
	}
	return proto.Unmarshal(kept, v.(proto.Message))
}

// headerOf returns the first fields of an encoded NetworkUpdate. Managers write them before all others.
func headerOf(update []byte) []byte {
	for end := 0; ; {
		number, _, size := protowire.ConsumeField(update[end:])
		if size < 0 || number > lastHeaderField {
			return update[:end]
		}
		end += size
	}
}

// createNetworks creates the overlay networks of the services, each with room for 65,000 addresses.
func (l *load) createNetworks(ctx context.Context) error {
	for i := len(l.networkIDs); i < l.networks; i++ {
		subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(20 + i/256), byte(i), 0, 0}), 16)
		created, err := l.api().NetworkCreate(ctx, fmt.Sprint(label, "-", i), client.NetworkCreateOptions{
			Driver: "overlay", Scope: "swarm", IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet}}},
		})
		if err != nil {
			return err
		}
		l.networkIDs = append(l.networkIDs, created.ID)
	}
	return nil
}

// enlargeIngress replaces Docker's ingress network, which has only 254 addresses. Each node and each task with a
// published port needs one.
func enlargeIngress(ctx context.Context, api *client.Client) error {
	if _, err := api.NetworkRemove(ctx, "ingress", client.NetworkRemoveOptions{}); err != nil {
		return fmt.Errorf("remove the ingress network: %w", err)
	}
	ipam := &network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.255.0.0/16")}}}
	_, err := api.NetworkCreate(ctx, label+"-ingress", client.NetworkCreateOptions{
		Driver: "overlay", Scope: "swarm", Ingress: true, IPAM: ipam,
	})
	return err
}
