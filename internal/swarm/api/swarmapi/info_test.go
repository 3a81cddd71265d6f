package swarmapi_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

func escape(s string) string { return url.QueryEscape(s) }

func TestStatus_isShownByPing(t *testing.T) {
	here := swarmtest.New(t)
	for want, local := range map[string]node.Local{
		"inactive": {}, "pending": {State: node.Pending}, "error": {State: node.Failed}, "locked": {State: node.Locked},
		"active/worker": {State: node.Active}, "active/manager": {State: node.Active, Manager: true},
	} {
		here.Set(local, nil)
		if got := swarmapi.New(here, nil).Status(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestInfo_showsSwarmState(t *testing.T) {
	d := openWithSwarm(t)
	router := swarmapi.New(d.node, nil)
	got := router.Info(t.Context())
	if got.NodeID != swarmtest.NodeID || !got.ControlAvailable || got.Nodes != 1 || got.Managers != 1 || got.Cluster.ID != swarmtest.ClusterID || got.Error != "" || len(got.Warnings) != 0 {
		t.Errorf("got %+v", got)
	}

	d.addNode(otherNode, "n2", nil)
	reachable := &swarmv1.ManagerStatus{Reachability: swarmv1.RaftMemberStatus_REACHABLE}
	d.node.SetManagers(map[string]*swarmv1.ManagerStatus{swarmtest.NodeID: reachable, otherNode: reachable})
	if got := router.Info(t.Context()); got.Managers != 2 || len(got.Warnings) != 1 || !strings.HasPrefix(got.Warnings[0], "WARNING: Running Swarm in a two-manager configuration. ") {
		t.Errorf("got %+v", got)
	}

	d.node.Set(node.Local{State: node.Active, Manager: true}, swarmtest.ErrNoManager)
	if got := router.Info(t.Context()); got.Error != swarmtest.ErrNoManager.Error() || got.LocalNodeState != "active" {
		t.Errorf("info without a quorum: got %+v", got)
	}

	d.node.Set(node.Local{State: node.Failed, Error: "no way", Remotes: []*swarmv1.Peer{{NodeId: "b"}, {NodeId: "a", Addr: "n1:2377"}}}, nil)
	if got := router.Info(t.Context()); got.Error != "no way" || got.LocalNodeState != "error" || got.ControlAvailable || got.RemoteManagers[0].Addr != "n1:2377" {
		t.Errorf("in trouble: %+v", got)
	}
}

func TestInfo_namesTheFirstReplicasThatWaitForAVolume(t *testing.T) {
	d := openWithSwarm(t)
	id := ask[api.ServiceCreateResponse](d, "POST", "/services/create", mounting("db", 1, dataVolume, ""), 201).ID
	add := func(slot uint64, desired swarmv1.TaskState, message string) {
		task := &swarmv1.Task{
			Id: fmt.Sprint("task", slot), ServiceId: id, Slot: slot, ServiceAnnotations: &swarmv1.Annotations{Name: "db"},
			DesiredState: desired, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: message},
		}
		if err := d.node.Store.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(task) }); err != nil {
			t.Fatal(err)
		}
	}
	const first = "WARNING: Replica db.3 waits for the volume data on n2"
	waits, router := extension.VolumeWait("data", "", "data on n2").Text, swarmapi.New(d.node, nil)
	add(1, swarmv1.TaskState_SHUTDOWN, waits)
	add(2, swarmv1.TaskState_RUNNING, extension.VolumeBusyMessage("data has moved"))
	add(3, swarmv1.TaskState_RUNNING, waits)
	wantWarning(t, "one replica", router.Info(t.Context()).Warnings, first)
	for slot := range uint64(11) {
		add(slot+4, swarmv1.TaskState_RUNNING, waits)
	}
	got := router.Info(t.Context()).Warnings
	if len(got) != 11 || got[0] != first || !strings.HasPrefix(got[10], "WARNING: 12 replicas wait") {
		t.Errorf("got %q", got)
	}
}
