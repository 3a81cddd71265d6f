package watchapi_test

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/watchapi"
)

const (
	created = swarmv1.WatchActionKind_WATCH_ACTION_CREATE
	updated = swarmv1.WatchActionKind_WATCH_ACTION_UPDATE
	removed = swarmv1.WatchActionKind_WATCH_ACTION_REMOVE
	all     = created | updated | removed
)

func client(t *testing.T, s *store.Store) swarmv1.WatchClient {
	t.Helper()
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	swarmv1.RegisterWatchServer(server, watchapi.New(s))
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	conn, err := grpc.NewClient("passthrough:watch", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		server.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return swarmv1.NewWatchClient(conn)
}

// watch returns once the watch has started.
func watch(t *testing.T, s *store.Store, req *swarmv1.WatchRequest) swarmv1.Watch_WatchClient {
	t.Helper()
	stream, err := client(t, s).Watch(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	if first := next(t, stream); !proto.Equal(first, &swarmv1.WatchMessage{}) {
		t.Fatalf("first message is %v, want an empty one", first)
	}
	return stream
}

func next(t *testing.T, stream swarmv1.Watch_WatchClient) *swarmv1.WatchMessage {
	t.Helper()
	m, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func update(t *testing.T, s *store.Store, f func(tx *store.Tx) error) {
	t.Helper()
	if err := s.Update(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, s *store.Store, objects ...store.Object) {
	t.Helper()
	update(t, s, func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
}

func named(name string) *swarmv1.Annotations { return &swarmv1.Annotations{Name: name} }

func TestWatch_sendsOneMessagePerTransaction(t *testing.T) {
	s := storetest.New(t)
	stream := watch(t, s, &swarmv1.WatchRequest{IncludeOldObject: true, Entries: []*swarmv1.WatchRequest_WatchEntry{
		{Kind: "network", Action: all}, {Kind: "config", Action: created | removed},
	}})
	network := &swarmv1.Network{Id: "n", Spec: &swarmv1.NetworkSpec{Annotations: named("front")}}
	create(t, s, network, &swarmv1.Config{Id: "c"}, &swarmv1.Node{Id: "not asked for"})
	create(t, s, &swarmv1.Node{Id: "nor this"})
	update(t, s, func(tx *store.Tx) error {
		n := store.Copy(tx.Networks.Get("n"))
		n.PendingDelete = true
		if err := tx.Update(store.Copy(tx.Configs.Get("c"))); err != nil {
			return err
		}
		return tx.Update(n)
	})
	update(t, s, func(tx *store.Tx) error { return tx.Delete(network) })

	first := next(t, stream)
	if first.Version.GetIndex() != 1 || len(first.Events) != 2 || first.Events[0].Action != created || !proto.Equal(first.Events[0].Object.GetNetwork(), network) {
		t.Errorf("first message: %v", first)
	}
	second := next(t, stream)
	if second.Version.GetIndex() != 3 || len(second.Events) != 1 || !second.Events[0].Object.GetNetwork().GetPendingDelete() || !proto.Equal(second.Events[0].OldObject.GetNetwork(), network) {
		t.Errorf("second message: %v", second)
	}
	third := next(t, stream)
	if third.Version.GetIndex() != 4 || third.Events[0].Action != removed || third.Events[0].OldObject != nil {
		t.Errorf("third message: %v", third)
	}
}

func TestWatch_resumesFromAVersion(t *testing.T) {
	s := storetest.New(t)
	for _, id := range []string{"a", "b", "c"} {
		create(t, s, &swarmv1.Node{Id: id})
	}
	stream := watch(t, s, &swarmv1.WatchRequest{ResumeFrom: &swarmv1.Version{Index: 1}})
	for _, id := range []string{"b", "c"} {
		if m := next(t, stream); m.Events[0].Object.GetNode().GetId() != id {
			t.Errorf("got %v, want node %s", m, id)
		}
	}
}

func TestWatch_rejectsInvalidRequests(t *testing.T) {
	var snapshot bytes.Buffer
	old := storetest.New(t)
	create(t, old, &swarmv1.Node{Id: "n"})
	if _, err := old.View().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	s := store.New()
	if err := s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	c := client(t, s)
	entry := func(kind string, action swarmv1.WatchActionKind, by ...*swarmv1.SelectBy) *swarmv1.WatchRequest {
		return &swarmv1.WatchRequest{Entries: []*swarmv1.WatchRequest_WatchEntry{{Kind: kind, Action: action, Filters: by}}}
	}
	for name, test := range map[string]struct {
		req  *swarmv1.WatchRequest
		want codes.Code
	}{
		"no kind":                     {entry("", all), codes.InvalidArgument},
		"no action":                   {entry("node", 0), codes.InvalidArgument},
		"an unknown action":           {entry("node", 8), codes.InvalidArgument},
		"an empty filter":             {entry("node", all, &swarmv1.SelectBy{}), codes.InvalidArgument},
		"a filter of another kind":    {entry("node", all, &swarmv1.SelectBy{By: &swarmv1.SelectBy_ServiceId{ServiceId: "s"}}), codes.InvalidArgument},
		"a version that is forgotten": {&swarmv1.WatchRequest{ResumeFrom: &swarmv1.Version{}}, codes.OutOfRange},
	} {
		t.Run(name, func(t *testing.T) {
			stream, err := c.Watch(t.Context(), test.req)
			if err == nil {
				_, err = stream.Recv()
			}
			if status.Code(err) != test.want {
				t.Errorf("got %v, want code %v", err, test.want)
			}
		})
	}
}

func TestWatch_omitsKeysAndSecrets(t *testing.T) {
	s := storetest.New(t)
	stream := watch(t, s, &swarmv1.WatchRequest{IncludeOldObject: true})
	key := []byte("hidden")
	create(t, s,
		&swarmv1.Secret{Id: "s", Spec: &swarmv1.SecretSpec{Annotations: named("password"), Data: key}},
		&swarmv1.Cluster{
			Id:                   "c",
			Spec:                 &swarmv1.ClusterSpec{Annotations: named("default"), CaConfig: &swarmv1.CAConfig{SigningCaCert: key, SigningCaKey: key}},
			RootCa:               &swarmv1.RootCA{CaKey: key, CaCert: []byte("public"), RootRotation: &swarmv1.RootRotation{CaKey: key}},
			UnlockKeys:           []*swarmv1.EncryptionKey{{Key: key}},
			NetworkBootstrapKeys: []*swarmv1.EncryptionKey{{Key: key}},
		})
	update(t, s, func(tx *store.Tx) error {
		if err := tx.Update(store.Copy(tx.Secrets.Get("s"))); err != nil {
			return err
		}
		return tx.Update(store.Copy(tx.Clusters.Get("c")))
	})
	for range 2 {
		message := next(t, stream)
		wire, err := proto.Marshal(message)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(wire, key) {
			t.Errorf("a message contains a secret key: %v", message)
		}
		if !bytes.Contains(wire, []byte("password")) || !bytes.Contains(wire, []byte("public")) {
			t.Errorf("a message lacks public fields: %v", message)
		}
	}
	if v := s.View(); !bytes.Equal(v.Secrets.Get("s").Spec.Data, key) || !bytes.Equal(v.Clusters.Get("c").RootCa.RootRotation.CaKey, key) {
		t.Error("the watch modified the stored objects")
	}
}

func TestWatch_selectsByProperties(t *testing.T) {
	s := storetest.New(t)
	spec := &swarmv1.TaskSpec{
		Networks: []*swarmv1.NetworkAttachmentConfig{{Target: "net"}},
		Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Secrets: []*swarmv1.SecretReference{{SecretId: "sec"}}, Configs: []*swarmv1.ConfigReference{{ConfigId: "conf"}},
		}},
	}
	indexed := &swarmv1.Annotations{Name: "disk", Indices: []*swarmv1.IndexEntry{{Key: "rack", Val: "r12"}}}
	create(t, s,
		&swarmv1.Task{Id: "task1", ServiceId: "svc", Slot: 1, NodeId: "node1", Spec: spec, DesiredState: swarmv1.TaskState_RUNNING},
		&swarmv1.Task{Id: "task2", ServiceId: "svc", Slot: 2, NodeId: "node2"},
		&swarmv1.Service{Id: "service1", Spec: &swarmv1.ServiceSpec{Annotations: named("web"), Task: spec}},
		&swarmv1.Service{Id: "service2", Spec: &swarmv1.ServiceSpec{Annotations: named("db")}},
		&swarmv1.Node{Id: "node1", Role: swarmv1.NodeRole_MANAGER, Description: &swarmv1.NodeDescription{Hostname: "bee"}},
		&swarmv1.Node{Id: "node2", Spec: &swarmv1.NodeSpec{Membership: swarmv1.NodeSpec_ACCEPTED}},
		&swarmv1.Resource{Id: "resource1", Kind: "disk", Annotations: indexed},
		&swarmv1.Resource{Id: "resource2", Kind: "lamp", Annotations: named("lamp")},
	)
	for _, test := range []struct {
		name, kind string
		by         *swarmv1.SelectBy
		want       []string
	}{
		{"id", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Id{Id: "task2"}}, []string{"task2"}},
		{"id prefix", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_IdPrefix{IdPrefix: "task"}}, []string{"task1", "task2"}},
		{"name", "service", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Name{Name: "web"}}, []string{"service1"}},
		{"name prefix of a node", "node", &swarmv1.SelectBy{By: &swarmv1.SelectBy_NamePrefix{NamePrefix: "be"}}, []string{"node1"}},
		{"role", "node", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Role{Role: swarmv1.NodeRole_MANAGER}}, []string{"node1"}},
		{"membership", "node", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Membership{Membership: swarmv1.NodeSpec_ACCEPTED}}, []string{"node2"}},
		{"service", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_ServiceId{ServiceId: "svc"}}, []string{"task1", "task2"}},
		{"node", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_NodeId{NodeId: "node2"}}, []string{"task2"}},
		{"slot", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Slot{Slot: &swarmv1.SelectBySlot{ServiceId: "svc", Slot: 1}}}, []string{"task1"}},
		{"desired state", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_DesiredState{DesiredState: swarmv1.TaskState_RUNNING}}, []string{"task1"}},
		{"network of a task", "task", &swarmv1.SelectBy{By: &swarmv1.SelectBy_ReferencedNetworkId{ReferencedNetworkId: "net"}}, []string{"task1"}},
		{"secret of a service", "service", &swarmv1.SelectBy{By: &swarmv1.SelectBy_ReferencedSecretId{ReferencedSecretId: "sec"}}, []string{"service1"}},
		{"config of a service", "service", &swarmv1.SelectBy{By: &swarmv1.SelectBy_ReferencedConfigId{ReferencedConfigId: "conf"}}, []string{"service1"}},
		{"kind of a resource", "resource", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Kind{Kind: "lamp"}}, []string{"resource2"}},
		{"a kind of its own", "disk", &swarmv1.SelectBy{By: &swarmv1.SelectBy_IdPrefix{}}, []string{"resource1"}},
		{"custom index", "disk", &swarmv1.SelectBy{By: &swarmv1.SelectBy_Custom{Custom: &swarmv1.SelectByCustom{Kind: "disk", Index: "rack", Value: "r12"}}}, []string{"resource1"}},
		{"prefix in a custom index", "disk", &swarmv1.SelectBy{By: &swarmv1.SelectBy_CustomPrefix{CustomPrefix: &swarmv1.SelectByCustom{Index: "rack", Value: "r"}}}, []string{"resource1"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			stream := watch(t, s, &swarmv1.WatchRequest{
				ResumeFrom: &swarmv1.Version{},
				Entries:    []*swarmv1.WatchRequest_WatchEntry{{Kind: test.kind, Action: created, Filters: []*swarmv1.SelectBy{test.by}}},
			})
			var got []string
			for _, e := range next(t, stream).Events {
				got = append(got, idOf(e.Object))
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("got %v, want %v", got, test.want)
			}
		})
	}
}

func idOf(o *swarmv1.Object) string {
	m := o.ProtoReflect()
	kind := m.WhichOneof(m.Descriptor().Oneofs().Get(0))
	return m.Get(kind).Message().Interface().(store.Object).GetId()
}
