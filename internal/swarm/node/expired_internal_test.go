package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

func TestLoad_refusesAWorkersExpiredCertificate(t *testing.T) {
	n := New(Config{Dir: t.TempDir()})
	n.now = func() time.Time { return time.Now().Add(100 * 24 * time.Hour) }
	root, err := ca.CreateRoot()
	if err != nil {
		t.Fatal(err)
	}
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	chain, err := root.Sign(csr, ca.Subject{NodeID: "n", ClusterID: "c", Role: swarmv1.NodeRole_WORKER}, 0)
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.OpenFiles(n.folder.path(certFolder))
	if err == nil {
		err = files.Save(chain, key, root.Bundle())
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := n.folder.saveSettings(&settings{Step: member}); err != nil {
		t.Fatal(err)
	}
	if err := n.resume(); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Control(t.Context()); !errors.Is(err, ErrExpired) {
		t.Errorf("Control with an expired certificate: got error %v, want ErrExpired", err)
	}
	if l := n.Local(); l.State != Failed || !strings.HasPrefix(l.Error, "Swarm certificates have expired.") {
		t.Errorf("local state is %+v, want state Failed with the error ErrExpired", l)
	}
}
