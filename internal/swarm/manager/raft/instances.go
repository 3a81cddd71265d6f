package raft

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
)

// instances holds the process that was last admitted for each member.
type instances struct {
	mu       sync.Mutex // guards byMember
	byMember map[uint64]string
}

func (i *instances) has(id uint64, instance string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.byMember[id] == instance
}

func (i *instances) set(id uint64, instance string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.byMember == nil {
		i.byMember = map[uint64]string{}
	}
	i.byMember[id] = instance
}

// checkInstance returns an error if the caller of ctx is a clone of the member from: another process
// answers as that member at its known address. Both would vote and acknowledge entries under one ID.
// addr is the address that the caller announces.
func (n *Node) checkInstance(ctx context.Context, from uint64, addr string) error {
	sent := metadata.ValueFromIncomingContext(ctx, transport.InstanceKey)
	if len(sent) == 0 || n.instances.has(from, sent[0]) { // Docker sends none
		return nil
	}
	known := n.transport.Addr(from)
	// The first contact from the known address is the usual start of a swarm, and must not delay an election.
	first := known == addr && n.instances.has(from, "")
	if known != "" && !first {
		if other := n.instanceAt(ctx, known, from); other != "" && other != sent[0] {
			return status.Errorf(codes.AlreadyExists, "another machine is member %x, at %s", from, known)
		}
	}
	if err := ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	n.instances.set(from, sent[0])
	return nil
}

// instanceAt returns the process that answers at addr as the member id, or "".
func (n *Node) instanceAt(ctx context.Context, addr string, id uint64) string {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	conn, err := n.cfg.Dial(ctx, addr)
	if err != nil {
		return ""
	}
	defer conn.Close()
	var header metadata.MD
	hello, err := skepv1.NewRaftTransportClient(conn).Hello(ctx, &skepv1.HelloRequest{}, grpc.Header(&header))
	if instance := header.Get(transport.InstanceKey); err == nil && hello.GetRaftId() == id && len(instance) > 0 {
		return instance[0]
	}
	return ""
}
