package manager

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

// readBackup returns the snapshot that a manager sends, and whether its end was marked.
func readBackup(t *testing.T, conn *grpc.ClientConn) (data []byte, complete bool, err error) {
	t.Helper()
	stream, err := skepv1.NewBackupClient(conn).Read(t.Context(), &skepv1.BackupRequest{})
	for err == nil {
		var piece *skepv1.BackupPiece
		if piece, err = stream.Recv(); err == nil {
			data, complete = append(data, piece.GetData()...), piece.GetLast()
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data, complete, err
}

func TestBackup_isASnapshotOfTheSwarm(t *testing.T) {
	root := catest.Root(t)
	m := found(t, root)
	data, complete, err := readBackup(t, m.connect())
	if err != nil || !complete {
		t.Fatalf("complete is %t, error is %v", complete, err)
	}
	var got swarmv1.Snapshot
	if err := proto.Unmarshal(data, &got); err != nil {
		t.Fatal(err)
	}
	members, clusters := got.GetMembership().GetMembers(), got.GetStore().GetClusters()
	if len(members) != 1 || members[0].GetNodeId() != "first" || len(clusters) != 1 || len(clusters[0].GetRootCa().GetCaKey()) == 0 {
		t.Errorf("the backup has the members %v and %d clusters", members, len(clusters))
	}

	conn, done, err := config(t, root, "second", m).Join(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer done(true)
	if data, _, err := readBackup(t, conn); status.Code(err) != codes.Unimplemented || len(data) > 0 {
		t.Errorf("another node gets %d bytes of the swarm's secrets, and the error %v", len(data), err)
	}
}
