package control_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func node(id string, role swarmv1.NodeRole) *swarmv1.Node {
	return &swarmv1.Node{
		Id:          id,
		Role:        role,
		Spec:        &swarmv1.NodeSpec{DesiredRole: role, Membership: swarmv1.NodeSpec_ACCEPTED},
		Description: &swarmv1.NodeDescription{Hostname: "host-" + id},
		Status:      &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
	}
}

const (
	manager = swarmv1.NodeRole_MANAGER
	worker  = swarmv1.NodeRole_WORKER
)

// members returns managers that are all reachable.
func members(ids ...string) map[string]*swarmv1.ManagerStatus {
	all := make(map[string]*swarmv1.ManagerStatus)
	for i, id := range ids {
		all[id] = &swarmv1.ManagerStatus{
			RaftId: uint64(i + 1), Addr: id + ":2377", Leader: i == 0, Reachability: swarmv1.RaftMemberStatus_REACHABLE,
		}
	}
	return all
}

func (s *swarm) setRole(t testing.TB, id string, role swarmv1.NodeRole) error {
	t.Helper()
	current := s.store.View().Nodes.Get(id)
	_, err := s.UpdateNode(t.Context(), &swarmv1.UpdateNodeRequest{
		NodeId: id, NodeVersion: current.GetMeta().GetVersion(), Spec: &swarmv1.NodeSpec{DesiredRole: role},
	})
	return err
}

func TestNode_showsItsManagerStatus(t *testing.T) {
	stale := node("c", worker)
	stale.ManagerStatus = &swarmv1.ManagerStatus{Leader: true}
	s := newSwarm(t, node("a", manager), node("b", worker), stale)
	s.raft.members = members("a")

	got := must[*swarmv1.GetNodeResponse](t)(s.GetNode(t.Context(), &swarmv1.GetNodeRequest{NodeId: "a"})).GetNode()
	if got.GetManagerStatus().GetAddr() != "a:2377" || !got.GetManagerStatus().GetLeader() {
		t.Errorf("got %v", got.GetManagerStatus())
	}
	listed := must[*swarmv1.ListNodesResponse](t)(s.ListNodes(t.Context(), &swarmv1.ListNodesRequest{})).GetNodes()
	for _, n := range listed {
		if (n.GetManagerStatus() != nil) != (n.GetId() == "a") {
			t.Errorf("%s: got %v", n.GetId(), n.GetManagerStatus())
		}
	}
	if s.store.View().Nodes.Get("a").GetManagerStatus() != nil {
		t.Error("the manager status was written to the store")
	}
}

func TestUpdateNode_keepsANodeAccepted(t *testing.T) {
	s := newSwarm(t, node("a", worker))
	if err := s.setRole(t, "a", manager); err != nil {
		t.Fatal(err)
	}
	if spec := s.store.View().Nodes.Get("a").GetSpec(); spec.GetMembership() != swarmv1.NodeSpec_ACCEPTED || spec.GetDesiredRole() != manager {
		t.Errorf("got %v", spec)
	}
}

func TestUpdateNode_refusesToDemoteTheLastManager(t *testing.T) {
	const sentence = "attempting to demote the last manager of the swarm"
	s := newSwarm(t, node("a", manager), node("b", manager), node("c", worker))
	s.raft.members = members("a", "b")
	if err := s.setRole(t, "b", worker); err != nil {
		t.Fatal(err)
	}
	wantError(t, s.setRole(t, "a", worker), codes.FailedPrecondition, sentence)

	// A node that was just promoted cannot take over yet.
	if err := s.setRole(t, "c", manager); err != nil {
		t.Fatal(err)
	}
	wantError(t, s.setRole(t, "a", worker), codes.FailedPrecondition, sentence)
	if err := s.setRole(t, "c", worker); err != nil {
		t.Errorf("demoting a node that never became a manager: %v", err)
	}
}

func TestUpdateNode_refusesToLoseTheQuorum(t *testing.T) {
	s := newSwarm(t, node("a", manager), node("b", manager), node("c", manager))
	s.raft.members = members("a", "b", "c")
	s.raft.canRemove = errors.New("too few")
	wantError(t, s.setRole(t, "b", worker), codes.FailedPrecondition,
		"can't remove member from the raft: this would result in a loss of quorum")
	if err := s.setRole(t, "b", manager); err != nil {
		t.Errorf("setting the role that the node already has: %v", err)
	}
}

func TestUpdateNode_failsForAnOldVersion(t *testing.T) {
	s := newSwarm(t, node("a", worker))
	_, err := s.UpdateNode(t.Context(), &swarmv1.UpdateNodeRequest{NodeId: "a", NodeVersion: &swarmv1.Version{Index: 99}, Spec: &swarmv1.NodeSpec{}})
	wantError(t, err, codes.Aborted, "update out of sequence")
}

func TestUpdateNode_refusesToPromoteAnEngineThatCannotManage(t *testing.T) {
	ours, theirs, fresh := node("a", worker), node("b", worker), node("c", worker)
	ours.Description.Engine = &swarmv1.EngineDescription{Plugins: extension.Capabilities{Skep: true}.Plugins()}
	theirs.Description.Engine = &swarmv1.EngineDescription{EngineVersion: "20.10.24"}
	s := newSwarm(t, ours, theirs, fresh)
	if err := s.setRole(t, "a", manager); err != nil {
		t.Errorf("promoting an engine that can manage: %v", err)
	}
	wantError(t, s.setRole(t, "b", manager), codes.FailedPrecondition, "node b is in this swarm by its engine's own swarm mode, "+
		"which cannot manage it: leave the swarm there and join it by skep daemon, or return to Docker's managers with skep takeover --back")
	if err := s.setRole(t, "c", manager); err != nil {
		t.Errorf("promoting a node without a description: %v", err)
	}
	if err := s.setRole(t, "b", worker); err != nil {
		t.Errorf("setting the role of a worker to worker: %v", err)
	}
}

func TestRemoveNode(t *testing.T) {
	down := node("down", worker)
	down.Status.State = swarmv1.NodeStatus_DOWN
	for _, c := range []struct {
		name  string
		node  *swarmv1.Node
		force bool
		want  string
	}{
		{name: "a worker that is down can go", node: down},
		{name: "one that is up stays", node: node("up", worker), want: "node up is not down and can't be removed"},
		{name: "one that is up goes by force", node: node("up", worker), force: true},
		{name: "a manager stays, even by force", node: node("m", manager), force: true,
			want: "node m is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"},
		{name: "one that was promoted and never came goes by force", node: node("late", manager), force: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t, c.node, &swarmv1.Cluster{Id: "cluster", Spec: &swarmv1.ClusterSpec{Annotations: called("default")}})
			s.raft.members = members("m")
			_, err := s.RemoveNode(t.Context(), &swarmv1.RemoveNodeRequest{NodeId: c.node.GetId(), Force: c.force})
			view := s.store.View()
			gone := view.Nodes.Get(c.node.GetId()) == nil
			blocked := view.Clusters.Get("cluster").GetBlacklistedCertificates()[c.node.GetId()] != nil
			if c.want != "" {
				wantError(t, err, codes.FailedPrecondition, c.want)
			} else if err != nil {
				t.Error(err)
			}
			if want := c.want == ""; gone != want || blocked != want {
				t.Errorf("gone %v, certificate blocked %v, want both %v", gone, blocked, want)
			}
		})
	}
}

func TestRemoveNode_waitsUntilADemotedManagerHasLeftTheQuorum(t *testing.T) {
	leaving := node("a", manager)
	leaving.Spec.DesiredRole = worker
	s := newSwarm(t, leaving)
	s.raft.members = members("a", "b")
	remove := func(server *control.Server) error {
		_, err := server.RemoveNode(t.Context(), &swarmv1.RemoveNodeRequest{NodeId: "a", Force: true})
		return err
	}
	wantError(t, remove(control.New(control.Config{Store: s.store, Raft: s.raft, Patience: time.Millisecond})), codes.FailedPrecondition,
		"node a was demoted, but has not left the raft cluster yet: make sure that more than half of the other managers are online, and try again")

	removed := make(chan error, 1)
	go func() { removed <- remove(s.Server) }()
	err := s.store.Update(t.Context(), func(tx *store.Tx) error {
		demoted := store.Copy(tx.Nodes.Get("a"))
		demoted.Role = worker
		return tx.Update(demoted)
	})
	if err := errors.Join(err, <-removed); err != nil {
		t.Error(err)
	}
	if s.store.View().Nodes.Get("a") != nil {
		t.Error("the node is still in the store")
	}
}

// certified returns a node whose certificate expires in the given number of days.
func certified(t *testing.T, id string, days int) *swarmv1.Node {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(0, 0, days)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	n := node(id, worker)
	n.Certificate = &swarmv1.Certificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
	return n
}

// A node may still have an earlier certificate with a longer validity.
func TestRemoveNode_blocksAllCertificatesUntilTheirEnd(t *testing.T) {
	s := newSwarm(t, certified(t, "short", 1), certified(t, "long", 200), node("unknown", worker), &swarmv1.Cluster{
		Id:   "cluster",
		Spec: &swarmv1.ClusterSpec{Annotations: called("default")},
		BlacklistedCertificates: map[string]*swarmv1.BlacklistedCertificate{
			"long-ago": {Expiry: timestamppb.New(time.Now().AddDate(0, 0, -8))},
			"just-now": {Expiry: timestamppb.New(time.Now().Add(-time.Hour))},
		},
	})
	for id, days := range map[string]int{"short": 89, "long": 199, "unknown": 3000} {
		must[*swarmv1.RemoveNodeResponse](t)(s.RemoveNode(t.Context(), &swarmv1.RemoveNodeRequest{NodeId: id, Force: true}))
		end := s.store.View().Clusters.Get("cluster").GetBlacklistedCertificates()[id].GetExpiry().AsTime()
		if end.Before(time.Now().AddDate(0, 0, days)) {
			t.Errorf("the certificate of %s is blocked only until %v", id, end)
		}
	}
	blocked := s.store.View().Clusters.Get("cluster").GetBlacklistedCertificates()
	if blocked["long-ago"] != nil || blocked["just-now"] == nil {
		t.Errorf("got %v", blocked)
	}
}
