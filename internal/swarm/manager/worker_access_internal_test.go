package manager

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// The row "the token for workers" of docs/operating/security.md.
func TestWorkerToken_givesNothingOfOtherNodes(t *testing.T) {
	s := newTwoWorkers(t)
	w := s.join("127.0.0.2")
	s.wantNoClaims(s.describe(w, "db", "db"))
	s.wantNothingOfDB(w)
}

// The row "a worker's certificate" of docs/operating/security.md.
func TestWorkerCertificate_givesNothingOfOtherNodes(t *testing.T) {
	s := newTwoWorkers(t)
	w := s.join("127.0.0.2")
	s.describe(w, "web", "web")
	s.wantNoClaims(s.describe(w, "DB", "db"))
	s.wantNothingOfDB(w)
}

// wantNoClaims checks a node that has reported the hostname and the key of db.
func (s *twoWorkers) wantNoClaims(n *swarmv1.Node) {
	s.t.Helper()
	if n.GetRole() != swarmv1.NodeRole_WORKER || strings.EqualFold(n.GetDescription().GetHostname(), "db") {
		s.t.Errorf("the node is the %v %s", n.GetRole(), n.GetDescription().GetHostname())
	}
	for _, p := range n.GetDescription().GetEngine().GetPlugins() {
		if p.GetName() == testKey("db") {
			s.t.Error("the node has the key of db")
		}
	}
}

// wantNothingOfDB checks that w can neither read nor change what belongs to db, even if it knows the IDs.
func (s *twoWorkers) wantNothingOfDB(w *testWorker) {
	open := s.createNetwork("open", true)
	attached, err := skepv1.NewAttachmentsClient(s.db.conn).Attach(s.ctx, &skepv1.AttachRequest{NetworkId: open})
	check(s.t, err)
	own := s.createService("everywhere", &swarmv1.TaskSpec{
		Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "agent"}},
	})
	ownTask := s.awaitTask(own, w)
	before := s.store.View()

	s.wantNothingReceived(w, ownTask)
	s.wantCallsRefused(w, attached)
	s.wantNoForgedLogs(w, own)

	// Statuses are written in order, so none is pending once this one is stored.
	_, err = swarmv1.NewDispatcherClient(w.conn).UpdateTaskStatus(s.ctx, failure(w.session, ownTask))
	check(s.t, err)
	until(s.t, "the worker's own status is stored", func() bool {
		return s.store.View().Tasks.Get(ownTask).GetStatus().GetState() != swarmv1.TaskState_ASSIGNED
	})
	after := s.store.View()
	for _, id := range []string{s.task, attached.GetAttachmentId()} {
		if !proto.Equal(after.Tasks.Get(id), before.Tasks.Get(id)) {
			s.t.Errorf("a task of db has changed to %v", after.Tasks.Get(id))
		}
	}
	was, is := before.Nodes.Get(s.db.id), after.Nodes.Get(s.db.id)
	if !proto.Equal(is.GetDescription(), was.GetDescription()) {
		s.t.Errorf("db has changed to %v", is)
	}
	_, err = swarmv1.NewDispatcherClient(s.db.conn).Heartbeat(s.ctx, &swarmv1.HeartbeatRequest{SessionId: s.db.session})
	check(s.t, err)
}

func failure(session, task string) *swarmv1.UpdateTaskStatusRequest {
	return &swarmv1.UpdateTaskStatusRequest{
		SessionId: session,
		Updates: []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{
			{TaskId: task, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}},
		},
	}
}

// wantNothingReceived compares the assignments and networks of w with those of db.
func (s *twoWorkers) wantNothingReceived(w *testWorker, ownTask string) {
	received := func(w *testWorker) []byte {
		request := &swarmv1.AssignmentsRequest{SessionId: w.session}
		assignments, err := swarmv1.NewDispatcherClient(w.conn).Assignments(s.ctx, request)
		check(s.t, err)
		follow, err := skepv1.NewNetworksClient(w.conn).Follow(s.ctx)
		check(s.t, err)
		check(s.t, follow.Send(&skepv1.FollowRequest{Patient: true, Compact: true}))
		look, err := skepv1.NewNetworksClient(w.conn).Look(s.ctx, &skepv1.LookRequest{})
		check(s.t, err)
		return bytes.Join([][]byte{
			firstMessage(s.t, assignments, &swarmv1.AssignmentsMessage{}),
			firstMessage(s.t, follow, &skepv1.FollowResponse{}),
			firstMessage(s.t, look, &skepv1.FollowResponse{}),
		}, nil)
	}
	ofDB, ofWorker := received(s.db), received(w)
	for _, text := range []string{"swordfish", "ledger", "private", s.secret, s.private, s.task} {
		if !bytes.Contains(ofDB, []byte(text)) {
			s.t.Errorf("db has not received %q", text)
		}
		if bytes.Contains(ofWorker, []byte(text)) {
			s.t.Errorf("the other worker has received %q", text)
		}
	}
	if !bytes.Contains(ofWorker, []byte(ownTask)) {
		s.t.Error("the other worker has not received its own task")
	}
}

func firstMessage(t *testing.T, stream grpc.ClientStream, m proto.Message) []byte {
	t.Helper()
	check(t, stream.RecvMsg(m))
	wire, err := proto.Marshal(m)
	check(t, err)
	return wire
}

func (s *twoWorkers) wantCallsRefused(w *testWorker, ofDB *skepv1.AttachResponse) {
	const denied = codes.PermissionDenied
	id := ofDB.GetAttachmentId()
	for _, c := range []struct {
		method  string
		request proto.Message
		want    codes.Code
	}{
		{swarmv1.Control_GetSecret_FullMethodName, &swarmv1.GetSecretRequest{SecretId: s.secret}, denied},
		{swarmv1.Control_ListTasks_FullMethodName, &swarmv1.ListTasksRequest{}, denied},
		{swarmv1.Control_ListClusters_FullMethodName, &swarmv1.ListClustersRequest{}, denied},
		{swarmv1.Control_RemoveNode_FullMethodName, &swarmv1.RemoveNodeRequest{NodeId: s.db.id, Force: true}, denied},
		{swarmv1.Logs_SubscribeLogs_FullMethodName, &swarmv1.SubscribeLogsRequest{}, denied},
		{skepv1.Heartbeats_Record_FullMethodName, &skepv1.RecordRequest{}, denied},
		{
			swarmv1.Dispatcher_Heartbeat_FullMethodName,
			&swarmv1.HeartbeatRequest{SessionId: s.db.session}, codes.InvalidArgument,
		},
		{
			swarmv1.Dispatcher_Assignments_FullMethodName,
			&swarmv1.AssignmentsRequest{SessionId: s.db.session}, codes.InvalidArgument,
		},
		{swarmv1.Dispatcher_UpdateTaskStatus_FullMethodName, failure(s.db.session, s.task), codes.InvalidArgument},
		{swarmv1.Dispatcher_UpdateTaskStatus_FullMethodName, failure(w.session, s.task), denied},
		{skepv1.Statuses_Report_FullMethodName, failure(s.db.session, s.task), codes.InvalidArgument},
		{skepv1.Statuses_Report_FullMethodName, failure(w.session, s.task), denied},
		{skepv1.Networks_Find_FullMethodName, &skepv1.FindRequest{Name: "private"}, denied},
		{skepv1.Networks_Settle_FullMethodName, &skepv1.SettleRequest{TaskId: s.task}, denied},
		{skepv1.Attachments_Attach_FullMethodName, &skepv1.AttachRequest{NetworkId: s.private}, denied},
		{
			skepv1.Attachments_Attach_FullMethodName,
			&skepv1.AttachRequest{NetworkId: "open", Addresses: ofDB.GetAddresses()}, codes.ResourceExhausted,
		},
		{skepv1.Attachments_Name_FullMethodName, &skepv1.NameRequest{AttachmentId: id, Name: "x"}, codes.NotFound},
		{skepv1.Attachments_Name_FullMethodName, &skepv1.NameRequest{AttachmentId: s.task, Name: "x"}, codes.NotFound},
		{
			swarmv1.ResourceAllocator_DetachNetwork_FullMethodName,
			&swarmv1.DetachNetworkRequest{AttachmentId: id}, denied,
		},
		{
			swarmv1.ResourceAllocator_DetachNetwork_FullMethodName,
			&swarmv1.DetachNetworkRequest{AttachmentId: s.task}, codes.NotFound,
		},
	} {
		// Any message serves for the response: unknown fields are accepted.
		err := w.conn.Invoke(s.ctx, c.method, c.request, &skepv1.NameResponse{})
		if status.Code(err) != c.want {
			s.t.Errorf("%s(%v): got %v, want %v", c.method, c.request, err, c.want)
		}
	}
}

// wantNoForgedLogs publishes a line of db's task for a subscription that includes a service of w.
func (s *twoWorkers) wantNoForgedLogs(w *testWorker, ownService string) {
	_, err := swarmv1.NewLogsClient(s.connect()).SubscribeLogs(s.ctx, &swarmv1.SubscribeLogsRequest{
		Selector: &swarmv1.LogSelector{ServiceIds: []string{s.ledger, ownService}},
		Options:  &swarmv1.LogSubscriptionOptions{Follow: true},
	})
	check(s.t, err)
	broker := swarmv1.NewLogBrokerClient(w.conn)
	for _, node := range []string{s.db.id, w.id} {
		subscriptions, err := broker.ListenSubscriptions(s.ctx, &swarmv1.ListenSubscriptionsRequest{})
		check(s.t, err)
		subscription, err := subscriptions.Recv()
		check(s.t, err)
		publish, err := broker.PublishLogs(s.ctx)
		check(s.t, err)
		line := &swarmv1.LogMessage{Context: &swarmv1.LogContext{ServiceId: s.ledger, NodeId: node, TaskId: s.task}}
		check(s.t, publish.Send(&swarmv1.PublishLogsMessage{
			SubscriptionId: subscription.GetId(), Messages: []*swarmv1.LogMessage{line},
		}))
		if _, err := publish.CloseAndRecv(); status.Code(err) != codes.PermissionDenied {
			s.t.Errorf("a log line of db's task from node %s: got %v", node, err)
		}
	}
}
