package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// The last backup is recorded in one of SwarmKit's resources.
const (
	backupKind   = "skep.backup"
	backupRecord = backupKind + "/last"
	// recordAttempts is how often the record is written while other managers write it too.
	recordAttempts = 5
)

// lastBackup is the payload of the record, in JSON.
type lastBackup struct {
	At time.Time
}

// LastBackup returns when a backup of the swarm was last completed, on any manager. It returns the zero time
// if none is recorded, or if this node runs no manager. It needs no leader.
func (n *Node) LastBackup() time.Time {
	replica := n.Store()
	if replica == nil {
		return time.Time{}
	}
	var last lastBackup
	if json.Unmarshal(replica.View().Resources.ByName(backupRecord).GetPayload().GetValue(), &last) != nil {
		return time.Time{}
	}
	return last.At
}

// RecordBackup stores the time that [Node.LastBackup] returns, through the control socket of a manager. Call it
// when the output of [Backup] is stored safely.
func RecordBackup(ctx context.Context, controlSocket string, at time.Time) error {
	conn, err := dialControl(controlSocket)
	if err != nil {
		return err
	}
	defer conn.Close()
	value, err := json.Marshal(lastBackup{At: at.UTC()})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	control := swarmv1.NewControlClient(conn)
	for range recordAttempts {
		var old *swarmv1.Resource
		if old, err = resource.Find(ctx, control, backupRecord); err == nil {
			err = resource.Replace(ctx, control, backupKind, backupRecord, old, value)
		}
		if err == nil {
			return nil
		}
	}
	return fmt.Errorf("record the time of the backup: %s", status.Convert(err).Message())
}

// SwarmID returns the ID of the swarm of the manager at a control socket.
func SwarmID(ctx context.Context, controlSocket string) (string, error) {
	conn, err := dialControl(controlSocket)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	found, err := swarmv1.NewControlClient(conn).ListClusters(ctx, &swarmv1.ListClustersRequest{})
	if err != nil {
		return "", fmt.Errorf("request the swarm's ID: %s", status.Convert(err).Message())
	}
	if len(found.GetClusters()) == 0 {
		return "", ErrNotReady
	}
	return found.GetClusters()[0].GetId(), nil
}

// HasStack reports whether the swarm of the manager at controlSocket has services of the stack with this name.
func HasStack(ctx context.Context, controlSocket, name string) (bool, error) {
	conn, err := dialControl(controlSocket)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	filters := &swarmv1.ListServicesRequest_Filters{Labels: map[string]string{swarmv1.LabelStack: name}}
	found, err := swarmv1.NewControlClient(conn).ListServices(ctx, &swarmv1.ListServicesRequest{Filters: filters})
	if err != nil {
		return false, fmt.Errorf("list the services of %s: %s", name, status.Convert(err).Message())
	}
	return len(found.GetServices()) > 0, nil
}

// IsWorker reports whether dir is the state directory of a member of a swarm that has no manager's state.
func IsWorker(dir string) bool {
	set, err := folder(dir).settings()
	return err == nil && set != nil && !folder(dir).hasManagerState()
}

func (f folder) hasManagerState() bool {
	_, err := os.Stat(f.path(raftFolder))
	return !errors.Is(err, fs.ErrNotExist)
}
