package manager

import (
	"context"
	"encoding/base64"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/ca/enroll"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// twoWorkers is a manager with a worker named db, for tests that add another. Only db has the network
// private, and the task of the service ledger with its secret.
type twoWorkers struct {
	*running
	ctx     context.Context
	control swarmv1.ControlClient
	db      *testWorker
	// IDs
	private, secret, ledger, task string
}

// testWorker makes the calls of a worker.
type testWorker struct {
	id, session string
	conn        *grpc.ClientConn
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func named(name string) *swarmv1.Annotations { return &swarmv1.Annotations{Name: name} }

func newTwoWorkers(t *testing.T) *twoWorkers {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	s := &twoWorkers{running: found(t, catest.Root(t)), ctx: ctx}
	s.control = swarmv1.NewControlClient(s.connect())
	until(t, "the swarm exists", func() bool { return s.store.View().Clusters.Get("cluster") != nil })
	check(t, s.store.Update(ctx, func(tx *store.Tx) error { // the workers send no heartbeats
		c := store.Copy(tx.Clusters.Get("cluster"))
		c.Spec = swarmv1.Shallow(c.GetSpec())
		c.Spec.Dispatcher = &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(time.Hour)}
		return tx.Update(c)
	}))
	s.db = s.join("127.0.0.1")
	s.describe(s.db, "db", "db")

	secret, err := s.control.CreateSecret(ctx, &swarmv1.CreateSecretRequest{
		Spec: &swarmv1.SecretSpec{Annotations: named("password"), Data: []byte("swordfish")},
	})
	check(t, err)
	s.secret, s.private = secret.GetSecret().GetId(), s.createNetwork("private", false)
	s.ledger = s.createService("ledger", &swarmv1.TaskSpec{
		Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Image: "ledger",
			Secrets: []*swarmv1.SecretReference{{
				SecretId: s.secret, SecretName: "password",
				Target: &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: "password", Uid: "0", Gid: "0"}},
			}},
		}},
		Networks:  []*swarmv1.NetworkAttachmentConfig{{Target: s.private}},
		Placement: &swarmv1.Placement{Constraints: []string{"node.hostname==db"}},
	})
	s.task = s.awaitTask(s.ledger, s.db)
	return s
}

// join joins with the token for workers. The worker connects from addr, a loopback address.
func (s *twoWorkers) join(addr string) *testWorker {
	s.t.Helper()
	token := s.store.View().Clusters.Get("cluster").GetRootCa().GetJoinTokens().GetWorker()
	joined, err := enroll.Join(s.ctx, []string{*s.bound.Load()}, token, swarmv1.NodeSpec_ACTIVE)
	check(s.t, err)
	identity, err := ca.NewIdentity(joined.Chain, joined.Key, joined.Roots)
	check(s.t, err)
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(addr)}}
	dial := func(ctx context.Context, to string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", to) }
	conn, err := rpc.Dial(*s.bound.Load(), identity.ClientTLS(ca.ManagerName), grpc.WithContextDialer(dial))
	check(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	return &testWorker{id: joined.NodeID, conn: conn}
}

// describe starts a session with a hostname and the WireGuard key of keyOwner, and returns the node as
// the manager has stored it.
func (s *twoWorkers) describe(w *testWorker, hostname, keyOwner string) *swarmv1.Node {
	s.t.Helper()
	d := &swarmv1.NodeDescription{Hostname: hostname, Engine: &swarmv1.EngineDescription{
		Plugins: extension.Capabilities{Skep: true, EngineAPI: "none", Networks: true, Key: testKey(keyOwner)}.Plugins(),
	}}
	request := &swarmv1.SessionRequest{SessionId: w.session, Description: d}
	stream, err := swarmv1.NewDispatcherClient(w.conn).Session(s.ctx, request)
	check(s.t, err)
	first, err := stream.Recv()
	check(s.t, err)
	w.session = first.GetSessionId()
	return first.GetNode()
}

func testKey(owner string) string {
	return base64.StdEncoding.EncodeToString([]byte(strings.Repeat(owner, 32)[:32]))
}

func (s *twoWorkers) createNetwork(name string, attachable bool) (id string) {
	s.t.Helper()
	made, err := s.control.CreateNetwork(s.ctx, &swarmv1.CreateNetworkRequest{
		Spec: &swarmv1.NetworkSpec{Annotations: named(name), Attachable: attachable},
	})
	check(s.t, err)
	return made.GetNetwork().GetId()
}

// createService creates a global service, which has a task on each node that meets its constraints.
func (s *twoWorkers) createService(name string, task *swarmv1.TaskSpec) (id string) {
	s.t.Helper()
	made, err := s.control.CreateService(s.ctx, &swarmv1.CreateServiceRequest{Spec: &swarmv1.ServiceSpec{
		Annotations: named(name), Task: task, Mode: &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}},
	}})
	check(s.t, err)
	return made.GetService().GetId()
}

// awaitTask blocks until a task of the service is assigned to w.
func (s *twoWorkers) awaitTask(service string, w *testWorker) (id string) {
	s.t.Helper()
	until(s.t, "a task is assigned", func() bool {
		for t := range s.store.View().Tasks.ByService(service) {
			if t.GetNodeId() == w.id && t.GetStatus().GetState() == swarmv1.TaskState_ASSIGNED {
				id = t.GetId()
			}
		}
		return id != ""
	})
	return id
}
