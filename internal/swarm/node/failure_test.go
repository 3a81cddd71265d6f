package node_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startWithFindings starts a stopped machine, and returns the Set of its findings.
func (m *machine) startWithFindings() *finding.Set {
	set := &finding.Set{}
	m.cfg = func(c *machineConfig) { c.Findings = set }
	m.start()
	return set
}

// untilExplained blocks until a finding, docker info and the swarm's commands all have a text.
func (m *machine) untilExplained(set *finding.Set, check finding.Check, text string) {
	m.t.Helper()
	until(m.t, m.name+" says: "+text, func() bool {
		_, err := m.Control(m.ctx())
		found := slices.ContainsFunc(set.List(), func(f finding.Finding) bool {
			return f.Check == check && strings.Contains(f.Cause, text)
		})
		return found && err != nil && strings.Contains(err.Error(), text) && strings.Contains(m.Local().Error, text)
	})
}

func (m *machine) untilHealthy(set *finding.Set) {
	m.t.Helper()
	until(m.t, m.name+" is healthy", func() bool {
		l := m.Local()
		return l.State == node.Active && l.Error == "" && len(set.List()) == 0
	})
}

// cutLog stops a manager, and removes the last bytes that it has written to its log.
func (m *machine) cutLog() {
	m.t.Helper()
	m.stop()
	segment := slices.Max(m.files("raft/wal-v3-encrypted"))
	file, err := os.Open(segment)
	must(m.t, err)
	defer file.Close()
	used := make([]byte, 1<<20)
	_, err = file.Read(used)
	must(m.t, err)
	must(m.t, os.Truncate(segment, int64(len(bytes.TrimRight(used, "\x00"))-200)))
}

const lacksData = "lacks data that this manager has acknowledged"

func TestManager_withAnIncompleteLogWaitsForARecovery(t *testing.T) {
	t.Parallel()
	m1 := newMachine(t, "m1")
	m1.initSwarm()
	m1.createSecret("kept")
	m1.createSecret("lost")
	m1.cutLog()
	set := m1.startWithFindings()
	m1.untilExplained(set, finding.RaftLog, lacksData)
	m1.stop()
	plan, err := node.NewRecovery(m1.dir, "", "")
	must(t, err)
	must(t, errors.Join(plan.Apply(), plan.Close()))
	m1.start()
	m1.untilHealthy(set)
	m1.untilSecret("kept")
}

func TestManager_aloneAndWithoutItsLogSaysSo(t *testing.T) {
	t.Parallel()
	m1 := newMachine(t, "m1")
	m1.initSwarm()
	m1.stop()
	must(t, os.RemoveAll(filepath.Join(m1.dir, "raft")))
	m1.untilExplained(m1.startWithFindings(), finding.RaftLog, "is missing")
}

func TestManager_withAnIncompleteLogGetsANewOneByDemotionAndPromotion(t *testing.T) {
	t.Parallel()
	for name, others := range map[string]int{"one of two": 0, "one of three": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
			all := []*machine{m1, m2}
			for range others {
				all = append(all, newMachine(t, "m3"))
			}
			m1.initSwarm()
			for _, m := range all[1:] {
				m.join(m1, manager)
			}
			m1.untilManagers(all...)
			m1.createSecret("kept")
			m2.cutLog()
			set := m2.startWithFindings()
			m2.untilExplained(set, finding.RaftLog, lacksData)
			if others == 0 {
				_, err := m1.Init(m1.ctx(), node.InitRequest{ForceNewCluster: true})
				must(t, err)
			}
			m1.setRole(m2, worker)
			m2.untilHealthy(set)
			m1.setRole(m2, manager)
			m1.untilManagers(all...)
			m2.untilHealthy(set)
			m2.untilSecret("kept")
		})
	}
}

// rootCA returns the swarm's root with its key.
func (m *machine) rootCA() *swarmv1.RootCA {
	return m.Store().View().Clusters.Get(m.cluster().GetId()).GetRootCa()
}

// expire replaces the certificate of a stopped machine by one that has expired.
func (m *machine) expire(root *swarmv1.RootCA) {
	m.t.Helper()
	path := filepath.Join(m.dir, "certificates", "swarm-node.crt")
	text, err := os.ReadFile(path)
	must(m.t, err)
	chain, err := ca.ParseCertificates(text)
	must(m.t, err)
	signer, err := tls.X509KeyPair(root.GetCaCert(), root.GetCaKey())
	must(m.t, err)
	leaf := chain[0]
	leaf.NotAfter = time.Now().Add(-time.Minute)
	der, err := x509.CreateCertificate(rand.Reader, leaf, signer.Leaf, leaf.PublicKey, signer.PrivateKey)
	must(m.t, err)
	must(m.t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
}

// rejoin does for a node with an expired certificate what the manual says.
func (m *machine) rejoin(working *machine, role swarmv1.NodeRole) {
	m.t.Helper()
	working.setRole(m, worker)
	working.remove(m.name)
	must(m.t, m.Leave(m.ctx(), role == manager))
	m.join(working, role)
}

const certificateExpired = "This node's certificate expired at"

// startExpired starts a stopped machine with an expired certificate, and waits until it says so.
func (m *machine) startExpired(root *swarmv1.RootCA) *finding.Set {
	m.t.Helper()
	m.expire(root)
	set := m.startWithFindings()
	m.untilExplained(set, finding.Certificate, certificateExpired)
	return set
}

func TestExpiry_ofAWorkerAndOfOneManagerIsNamedAndMended(t *testing.T) {
	t.Parallel()
	m1, m2, m3, w1 := newMachine(t, "m1"), newMachine(t, "m2"), newMachine(t, "m3"), newMachine(t, "w1")
	m1.initSwarm()
	m2.join(m1, manager)
	m3.join(m1, manager)
	w1.join(m1, worker)
	m1.untilManagers(m1, m2, m3)
	root := m1.rootCA()
	for m, role := range map[*machine]swarmv1.NodeRole{w1: worker, m3: manager} {
		m.stop()
		set := m.startExpired(root)
		m.rejoin(m1, role)
		m.untilHealthy(set)
	}
	m1.untilManagers(m1, m2, m3)
}

func TestExpiry_ofAllManagersIsNamedAndMended(t *testing.T) {
	t.Parallel()
	m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
	m1.initSwarm()
	m2.join(m1, manager)
	m1.untilManagers(m1, m2)
	m1.createSecret("kept")
	root := m1.rootCA()
	concurrently([]*machine{m1, m2}, (*machine).stop)
	set1, set2 := m1.startExpired(root), m2.startExpired(root)
	_, err := m1.Init(m1.ctx(), node.InitRequest{ForceNewCluster: true})
	must(t, err)
	m1.untilHealthy(set1)
	m2.rejoin(m1, manager)
	m2.untilHealthy(set2)
	m2.untilSecret("kept")
}

func TestLeave_ofALockedManagerSaysThatTheOthersStillCountIt(t *testing.T) {
	t.Parallel()
	m1, m2 := newMachine(t, "m1"), newMachine(t, "m2")
	m1.initSwarm()
	m1.updateCluster(func(spec *swarmv1.ClusterSpec) {
		spec.EncryptionConfig = &swarmv1.EncryptionConfig{AutoLockManagers: true}
	})
	m2.join(m1, manager)
	m1.untilManagers(m1, m2)
	m2.stop()
	set := m2.startWithFindings()
	m2.untilState(node.Locked)
	must(t, m2.Leave(m2.ctx(), true))
	if got := set.List(); len(got) != 1 || got[0].Check != finding.Quorum {
		t.Errorf("got the findings %v", got)
	}
	m2.initSwarm()
	m2.untilHealthy(set)
}

func TestRemove_ofTheFormerLeaderIsShownThere(t *testing.T) {
	t.Parallel()
	m1, m2, m3 := newMachine(t, "m1"), newMachine(t, "m2"), newMachine(t, "m3")
	m1.initSwarm()
	m2.join(m1, manager)
	m3.join(m1, manager)
	m1.untilManagers(m1, m2, m3)
	m2.setRole(m1, worker)
	m2.remove("m1")
	until(t, "m1 says that it was removed", func() bool {
		l := m1.Local()
		return l.State == node.Failed && strings.Contains(l.Error, "was removed from the swarm")
	})
}
