package node_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/node/backup"
)

func (m *machine) createSecret(name string) {
	m.t.Helper()
	until(m.t, "the secret is created", func() bool {
		_, err := m.control().CreateSecret(m.ctx(), &swarmv1.CreateSecretRequest{Spec: &swarmv1.SecretSpec{
			Annotations: &swarmv1.Annotations{Name: name}, Data: []byte("very secret"),
		}})
		return err == nil || status.Code(err) == codes.AlreadyExists
	})
}

// untilSecret blocks until m has the secret.
func (m *machine) untilSecret(name string) {
	m.t.Helper()
	until(m.t, m.name+" has the secret", func() bool {
		answer, err := m.control().ListSecrets(m.ctx(), &swarmv1.ListSecretsRequest{Filters: &swarmv1.ListSecretsRequest_Filters{Names: []string{name}}})
		if err == nil && len(answer.GetSecrets()) == 0 {
			m.t.Fatalf("%s no longer has the secret %s", m.name, name)
		}
		return err == nil
	})
}

// createRecords stores records of both kinds, with a home that no manager can ask.
func (m *machine) createRecords() {
	m.t.Helper()
	for kind, r := range map[string]localvolume.Record{
		localvolume.Kind:          {Name: "db", State: localvolume.Missing},
		localvolume.DirectoryKind: {Name: "/srv/db", State: localvolume.Placed},
	} {
		r.Node, r.Created = localvolume.Node{ID: "away"}, true
		until(m.t, "the record is created", func() bool {
			extension := &swarmv1.CreateExtensionRequest{Annotations: &swarmv1.Annotations{Name: kind}}
			_, _ = m.control().CreateExtension(m.ctx(), extension) // without it, the next call fails
			_, err := m.control().CreateResource(m.ctx(), &swarmv1.CreateResourceRequest{
				Annotations: &swarmv1.Annotations{Name: localvolume.ResourceName(r.Name)},
				Kind:        kind, Payload: &anypb.Any{Value: r.Encode()},
			})
			return err == nil || status.Code(err) == codes.AlreadyExists
		})
	}
}

func (m *machine) wantRecordsUnverified() {
	m.t.Helper()
	for _, kind := range []string{localvolume.Kind, localvolume.DirectoryKind} {
		filters := &swarmv1.ListResourcesRequest_Filters{Kind: kind}
		list, err := m.control().ListResources(m.ctx(), &swarmv1.ListResourcesRequest{Filters: filters})
		if all := list.GetResources(); len(all) != 1 || !localvolume.Decode(all[0]).Unverified {
			m.t.Errorf("got %v, %v; want an unverified record of the kind %s", all, err, kind)
		}
	}
}

func TestBackup_isRestoredAsANewSwarm(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(shortDir(t), "s")
	m1 := newMachine(t, "m1")
	m1.cfg = func(c *machineConfig) { c.ControlSocket = socket }
	m1.restart()
	m1.initSwarm()
	m1.createSecret("kept")
	m1.createRecords()
	var file bytes.Buffer
	key := backup.NewKey()
	if err := node.Backup(m1.ctx(), socket, &file, key); err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(file.Bytes(), []byte("very secret")) {
		t.Error("the backup contains a secret in plaintext")
	}
	id := m1.cluster().GetId()
	m1.stop()

	m2 := newMachine(t, "m2")
	m2.stop()
	request := node.RestoreRequest{Dir: m2.dir, Listen: m2.addr, Advertise: m2.addr}
	if _, err := node.Restore(request, bytes.NewReader(file.Bytes()), backup.NewKey()); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("Restore with another key: got error %v, want ErrDamaged", err)
	}
	// An interrupted restore does not prevent another one.
	if err := os.WriteFile(filepath.Join(m2.dir, "config"), []byte(`{"step": "founding"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	restored, err := node.Restore(request, bytes.NewReader(file.Bytes()), key)
	if err != nil || restored.ClusterID != id {
		t.Fatalf("%+v, %v", restored, err)
	}
	if _, err := node.Restore(request, bytes.NewReader(file.Bytes()), key); err == nil {
		t.Error("Restore overwrote an existing swarm")
	}
	m2.start()
	m2.untilState(node.Active)
	m2.untilSecret("kept")
	m2.wantRecordsUnverified()
	if got := m2.cluster().GetId(); got != id {
		t.Errorf("the cluster ID changed from %s to %s", id, got)
	}
	newMachine(t, "w1").join(m2, worker)
}

func TestRecovery_continuesWithOneManager(t *testing.T) {
	t.Parallel()
	m1, m2, m3 := newMachine(t, "m1"), newMachine(t, "m2"), newMachine(t, "m3")
	m1.initSwarm()
	m2.join(m1, manager)
	m3.join(m1, manager)
	m1.untilManagers(m1, m2, m3)
	m2.stop() // so that m3 has the secret when it is committed
	m1.createSecret("kept")
	m1.createRecords()
	if _, err := node.NewRecovery(m3.dir, "", ""); err == nil {
		t.Error("NewRecovery succeeded on a running manager")
	}
	concurrently([]*machine{m1, m3}, (*machine).stop)
	plan, err := node.NewRecovery(m3.dir, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(plan.String(), m1.addr) {
		t.Errorf("the recovery plan doesn't name the removed managers:\n%s", plan)
	}
	if err := errors.Join(plan.Apply(), plan.Close()); err != nil {
		t.Fatal(err)
	}
	m3.start()
	m3.untilManagers(m3)
	m3.untilSecret("kept")
	m3.wantRecordsUnverified()
}

func TestInit_withForceNewClusterContinuesAlone(t *testing.T) {
	t.Parallel()
	m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
	m1.initSwarm()
	m2.join(m1, manager)
	m1.untilManagers(m1, m2)
	m1.createSecret("kept")
	m1.createRecords()
	m2.stop()
	if _, err := m1.Init(m1.ctx(), node.InitRequest{ForceNewCluster: true}); err != nil {
		t.Fatal(err)
	}
	m1.untilManagers(m1)
	m1.untilSecret("kept")
	m1.wantRecordsUnverified()
}

// shortDir returns a directory for unix sockets, whose paths are limited to 107 bytes.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "skep")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}
