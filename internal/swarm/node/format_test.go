package node_test

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/format"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/backup"
)

func TestNode_continuesFromStateOfVersion1(t *testing.T) {
	t.Parallel()
	m1 := newMachine(t, "n1")
	m1.stop()
	if err := os.CopyFS(m1.dir, os.DirFS("testdata/v1")); err != nil {
		t.Fatal(err)
	}
	m1.start()
	m1.untilState(node.Active)
	m1.untilSecret("kept")
	services, err := m1.control().ListServices(m1.ctx(), &swarmv1.ListServicesRequest{})
	if err != nil || len(services.GetServices()) != 1 {
		t.Fatalf("services %v, %v", services, err)
	}
	// The snapshot is older than this label.
	if web := services.GetServices()[0].GetSpec().GetAnnotations(); web.GetName() != "web" || web.GetLabels()["n"] != "12" {
		t.Errorf("the service is %v", web)
	}
	if all := m1.nodes(); len(all) != 2 || all["n1"].GetId() != m1.Local().NodeID {
		t.Errorf("this is node %s of %v", m1.Local().NodeID, all)
	}
}

func TestRestore_readsVersion1AndRefusesNewerSnapshots(t *testing.T) {
	t.Parallel()
	key, err := backup.ParseKey("SKEPKEY-1-JxzQ0UrC-8jmS2LfDjeTJseWAivPLDaQngQHlPF1veo")
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Open("testdata/v1.backup")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	got, err := node.Restore(node.RestoreRequest{Dir: t.TempDir(), Advertise: "127.0.0.1"}, file, key)
	if err != nil || got.ClusterID == "" || got.Nodes != 2 || got.Services != 1 || len(got.Managers) != 1 {
		t.Errorf("restored %+v, %v", got, err)
	}

	data, err := proto.Marshal(&swarmv1.Snapshot{Version: 1})
	if err != nil {
		t.Fatal(err)
	}
	var newer bytes.Buffer
	w, err := backup.NewWriter(&newer, key)
	if err == nil {
		_, err = w.Write(append([]byte{0}, data...)) // without the position in the log
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := node.Restore(node.RestoreRequest{Dir: t.TempDir()}, &newer, key); !errors.Is(err, format.ErrNewer) {
		t.Errorf("a newer snapshot: %v", err)
	}
}
