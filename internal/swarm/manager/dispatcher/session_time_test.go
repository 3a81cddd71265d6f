package dispatcher_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestSession_keepsANodeReadyWhileItSendsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, down)
		d, stop := lead(t, s)
		defer stop()
		node := session(d, "n0", "")
		first := <-node.sent
		if state(s, "n0") != ready || first.GetNode().GetId() != "n0" || len(first.GetManagers()) != 1 || string(first.GetRootCA()) != "root" {
			t.Fatalf("got the first message %v and the node %v", first, s.View().Nodes.Get("n0"))
		}
		for range 100 {
			answer, err := beat(d, "n0", first.GetSessionId())
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(answer.GetPeriod().AsDuration())
		}
		if state(s, "n0") != ready {
			t.Fatal("the node is down although it sends heartbeats")
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if state(s, "n0") != down {
			t.Error("the node is not down three periods after its last heartbeat")
		}
		if err := <-node.ended; status.Code(err) != codes.Aborted {
			t.Errorf("the session ended with %v, want Aborted", err)
		}
		if _, err := beat(d, "n0", first.GetSessionId()); status.Code(err) != codes.NotFound {
			t.Errorf("a heartbeat after the end of the session: got %v, want NotFound", err)
		}
		node = session(d, "n0", first.GetSessionId())
		if again := <-node.sent; state(s, "n0") != ready || again.GetSessionId() == first.GetSessionId() {
			t.Error("the node is not ready with a new session")
		}
	})
}

func TestSession_givesANodeThatRestartsSkepTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, down)
		d, stop := lead(t, s)
		defer stop()
		node := session(d, "n0", "")
		if _, err := beat(d, "n0", (<-node.sent).GetSessionId()); err != nil {
			t.Fatal(err)
		}
		node.hangUp()
		time.Sleep(9 * time.Second)
		synctest.Wait()
		if state(s, "n0") != ready {
			t.Error("the node is down nine seconds after it closed its session")
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if state(s, "n0") != down {
			t.Error("the node is not down eleven seconds after it closed its session")
		}
	})
}

func TestSession_staysWhileItsStartIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, down)
		s.Follow()
		s.Lead(&disk{index: s.View().Version(), takes: 3500 * time.Millisecond}, s.View().Version())
		d, stop := lead(t, s)
		defer stop()
		node := session(d, "n0", "")
		if _, err := beat(d, "n0", (<-node.sent).GetSessionId()); err != nil {
			t.Errorf("the first heartbeat failed: %v", err)
		}
	})
}

// Raft may drop an entry although this manager remains leader.
func TestSession_survivesADroppedProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 2, down)
		s.Follow()
		log := &lossy{disk: disk{index: s.View().Version()}}
		s.Lead(log, s.View().Version())
		d, stop := lead(t, s)
		defer stop()
		first := session(d, "n0", "")
		<-first.sent
		log.loses.Store(true)
		time.AfterFunc(300*time.Millisecond, func() { log.loses.Store(false) })
		<-session(d, "n1", "").sent
		if state(s, "n1") != ready || len(first.ended) != 0 {
			t.Errorf("the new node is %v, want ready; the other node's session has ended: %v", state(s, "n1"), len(first.ended) != 0)
		}
	})
}

func TestSession_sendsOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 2, ready)
		d, stop := lead(t, s)
		defer stop()
		n0, n1 := session(d, "n0", ""), session(d, "n1", "")
		<-n0.sent
		<-n1.sent
		count := func(what string, want0, want1 int) {
			t.Helper()
			synctest.Wait()
			if len(n0.sent) != want0 || len(n1.sent) != want1 {
				t.Errorf("%s: %d and %d messages, want %d and %d", what, len(n0.sent), len(n1.sent), want0, want1)
			}
			for len(n0.sent) > 0 {
				<-n0.sent
			}
			for len(n1.sent) > 0 {
				<-n1.sent
			}
		}
		node := func(change func(*swarmv1.Node)) {
			write(t, s, func(tx *store.Tx) error {
				n := store.Copy(tx.Nodes.Get("n0"))
				change(n)
				return tx.Update(n)
			})
		}
		cluster := func(change func(*swarmv1.Cluster)) {
			write(t, s, func(tx *store.Tx) error {
				c := store.Copy(tx.Clusters.Get("c"))
				change(c)
				return tx.Update(c)
			})
		}
		node(func(n *swarmv1.Node) { n.Status = &swarmv1.NodeStatus{State: ready, Message: "well"} })
		count("how a node does", 0, 0)
		node(func(n *swarmv1.Node) { n.Spec = &swarmv1.NodeSpec{DesiredRole: swarmv1.NodeRole_MANAGER} })
		count("a promotion", 1, 0)
		cluster(func(c *swarmv1.Cluster) { c.Spec = &swarmv1.ClusterSpec{EncryptionConfig: &swarmv1.EncryptionConfig{}} })
		count("a setting", 0, 0)
		cluster(func(c *swarmv1.Cluster) { c.NetworkBootstrapKeys = []*swarmv1.EncryptionKey{{LamportTime: 1}} })
		count("new keys", 1, 1)
		cluster(func(c *swarmv1.Cluster) { c.RootCa = &swarmv1.RootCA{CaCert: []byte("new")} })
		count("a new root", 1, 1)
	})
}

func TestSession_neverSendsAnEmptyListOfManagers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		var known atomic.Pointer[[]*swarmv1.WeightedPeer]
		known.Store(new([]*swarmv1.WeightedPeer))
		d := dispatcher.New(dispatcher.Config{Store: s, Members: func() []*swarmv1.WeightedPeer { return *known.Load() }})
		stop := run(t, d)
		defer stop()
		if err := <-session(d, "n0", "").ended; status.Code(err) != codes.Unavailable {
			t.Errorf("without managers the session ended with %v, want Unavailable", err)
		}
		known.Store(new(members()))
		time.Sleep(2 * time.Second)
		node := session(d, "n0", "")
		<-node.sent
		known.Store(new([]*swarmv1.WeightedPeer))
		time.Sleep(2 * time.Second)
		write(t, s, func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("n0"))
			n.Role = swarmv1.NodeRole_MANAGER
			return tx.Update(n)
		})
		if m := <-node.sent; len(m.GetManagers()) != 1 {
			t.Errorf("the node received a list of %d managers, want 1", len(m.GetManagers()))
		}
	})
}

func TestSession_limitsTheRateOfNewSessionsPerNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 2, down)
		d, stop := lead(t, s)
		defer stop()
		last := ""
		for range 3 {
			last = (<-session(d, "n0", "").sent).GetSessionId()
		}
		if err := <-session(d, "n0", "").ended; status.Code(err) != codes.Unavailable {
			t.Errorf("the fourth session in a short time ended with %v, want Unavailable", err)
		}
		if _, err := beat(d, "n0", last); err != nil {
			t.Errorf("the third session was affected by the fourth: %v", err)
		}
		if again := <-session(d, "n0", last).sent; again.GetSessionId() != last {
			t.Error("the third session couldn't be resumed")
		}
		<-session(d, "n1", "").sent
		time.Sleep(8 * time.Second)
		<-session(d, "n0", "").sent
	})
}

func TestSession_ofARemovedNodeEndsForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		d, stop := lead(t, s)
		defer stop()
		node := session(d, "n0", "")
		<-node.sent
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Nodes.Get("n0")) })
		for _, ended := range []chan error{node.ended, session(d, "n0", "").ended} {
			if err := <-ended; status.Code(err) != codes.PermissionDenied {
				t.Errorf("got %v", err)
			}
		}
		time.Sleep(time.Minute)
		if s.View().Nodes.Len() != 0 {
			t.Error("the removed node was created again")
		}
	})
}

func TestSession_ofTheLeadersOwnNodeHasItsAdvertisedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 0, ready)
		write(t, s, func(tx *store.Tx) error { return tx.Create(&swarmv1.Node{Id: "m"}) })
		d, stop := lead(t, s)
		defer stop()
		own := rpc.WithCaller(t.Context(), rpc.Caller{NodeID: "m", ClusterID: "c", Local: true})
		node := &stream[swarmv1.SessionMessage]{ctx: own, sent: make(chan *swarmv1.SessionMessage, 1)}
		go func() { _ = d.Session(&swarmv1.SessionRequest{}, node) }()
		if addr := (<-node.sent).GetNode().GetStatus().GetAddr(); addr != "10.0.0.9" {
			t.Errorf("the node has the address %q, want 10.0.0.9", addr)
		}
	})
}

func TestSession_endsOtherSessionsOfItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, ready)
		d, stop := lead(t, s)
		defer stop()
		first := session(d, "n0", "")
		old := (<-first.sent).GetSessionId()
		<-session(d, "n0", "").sent
		if err := <-first.ended; status.Code(err) != codes.Aborted {
			t.Errorf("the first session ended with %v, want Aborted", err)
		}
		if _, err := beat(d, "n0", old); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a heartbeat of the first session: got %v, want InvalidArgument", err)
		}
	})
}

func TestSession_thousandsStartInFewTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 2000
		s := swarm(t, nodes, unknown)
		s.Follow()
		s.Lead(&disk{index: s.View().Version(), takes: time.Millisecond}, s.View().Version())
		d, stop := lead(t, s)
		defer stop()
		before := s.View().Version()
		all := make([]*stream[swarmv1.SessionMessage], nodes)
		for i := range all {
			all[i] = session(d, fmt.Sprintf("n%d", i), "")
		}
		for i, n := range all {
			<-n.sent
			if state(s, fmt.Sprintf("n%d", i)) != ready {
				t.Fatalf("node %d is not ready", i)
			}
		}
		synctest.Wait()
		for i, n := range all {
			if len(n.sent) != 0 {
				t.Fatalf("node %d received a second message without a change", i)
			}
		}
		if n := s.View().Version() - before; n > 20 {
			t.Errorf("%d nodes took %d transactions, want at most 20", nodes, n)
		}
	})
}

func TestSession_givesANodeThatRestartsSkepTenSecondsWhenAMessageWasBeingSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, 1, down)
		d, stop := lead(t, s)
		defer stop()
		node := &stream[swarmv1.SessionMessage]{sent: make(chan *swarmv1.SessionMessage)} // Send blocks
		node.ctx, node.hangUp = context.WithCancel(as("n0"))
		go func() { _ = d.Session(&swarmv1.SessionRequest{}, node) }()
		synctest.Wait()
		node.hangUp()
		time.Sleep(9 * time.Second)
		synctest.Wait()
		if state(s, "n0") != ready {
			t.Error("the node is down nine seconds after it closed its session")
		}
	})
}
