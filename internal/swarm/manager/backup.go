package manager

import (
	"bufio"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// backupService implements the Backup service, which is only available on the control socket.
type backupService struct {
	skepv1.UnimplementedBackupServer
	manager *Manager
}

const (
	backupPiece = 256 << 10 // bytes
	// storeField is the field number of Snapshot.store.
	storeField = 3
)

// Read streams the state in the format of a raft snapshot. It is encoded while it is sent, so it is
// never in memory twice.
func (b backupService) Read(_ *skepv1.BackupRequest, to grpc.ServerStreamingServer[skepv1.BackupPiece]) error {
	if !rpc.CallerFrom(to.Context()).Local {
		return status.Error(codes.PermissionDenied, "a backup holds all secrets: run skep backup on the manager itself")
	}
	m := b.manager
	if err := m.raft.Barrier(to.Context()); err != nil {
		return status.Errorf(codes.Unavailable, "wait for the latest state: %v", err)
	}
	view, members := m.store.View(), &swarmv1.ClusterSnapshot{}
	for id, at := range m.raft.Managers() {
		members.Members = append(members.Members, &swarmv1.RaftMember{RaftId: at.GetRaftId(), NodeId: id, Addr: at.GetAddr()})
	}
	head, err := proto.Marshal(&swarmv1.Snapshot{Version: swarmv1.Snapshot_V0, Membership: members})
	if err != nil {
		return err
	}
	head = protowire.AppendVarint(protowire.AppendTag(head, storeField, protowire.BytesType), uint64(view.Size()))
	pieces := &pieces{to: to, next: &skepv1.BackupPiece{Index: view.Version(), Term: m.raft.term()}}
	out := bufio.NewWriterSize(pieces, backupPiece)
	if _, err := out.Write(head); err != nil {
		return err
	}
	if _, err := view.WriteTo(out); err != nil {
		return fmt.Errorf("read the store: %w", err)
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return to.Send(&skepv1.BackupPiece{Last: true})
}

// pieces is an [io.Writer] that sends each write as a message.
type pieces struct {
	to   grpc.ServerStreamingServer[skepv1.BackupPiece]
	next *skepv1.BackupPiece
}

func (p *pieces) Write(data []byte) (int, error) {
	p.next.Data = data
	if err := p.to.Send(p.next); err != nil {
		return 0, err
	}
	p.next = &skepv1.BackupPiece{}
	return len(data), nil
}
