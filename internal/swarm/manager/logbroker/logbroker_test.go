package logbroker_test

import (
	"cmp"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestSubscribeLogs_returnsTheLogsOfAllNodes(t *testing.T) {
	s := swarm(t, task("a", "n0", running), task("b", "n0", shutdown), task("c", "n0", assigned), task("d", "n1", running))
	b, stop := lead(t, s)
	defer stop()
	n0, n1, n2 := listen(t, b, "n0"), listen(t, b, "n1"), listen(t, b, "n2")
	since := timestamppb.Now()
	reader := read(t, b, web, &swarmv1.LogSubscriptionOptions{Tail: -4, Since: since})

	question := <-n0.sent
	if got := question.GetSelector(); !slices.Equal(got.GetTaskIds(), []string{"a"}) || len(got.GetServiceIds()) != 0 {
		t.Errorf("node n0 was asked for the logs of %v, want those of task a only", got)
	}
	if o := question.GetOptions(); o.GetTail() != -4 || o.GetSince() != since {
		t.Errorf("got the options %v, want those of the subscription", o)
	}
	ids := map[string]string{"n0": question.GetId(), "n1": (<-n1.sent).GetId()}
	for _, c := range []struct{ task, node, text string }{{"a", "n0", "from a"}, {"d", "n1", "from d"}} {
		p := publish(t, b, c.node)
		p.say <- lines(ids[c.node], line(c.task, c.node, c.text, 1))
		p.say <- end(ids[c.node])
		defer func() {
			if err := <-p.ended; err != nil {
				t.Error(err)
			}
		}()
	}
	got, err := texts(reader)
	if slices.Sort(got); err != nil || !slices.Equal(got, []string{"from a", "from d"}) {
		t.Errorf("the reader got %q, %v", got, err)
	}
	for node, n := range map[string]*stream[swarmv1.SubscriptionMessage]{"n0": n0, "n1": n1} {
		if m := <-n.sent; !m.GetClose() || m.GetId() != ids[node] {
			t.Errorf("got %v after the end of the subscription, want Close", m)
		}
	}
	if len(n2.ended) != 0 {
		t.Error("the stream of a node without tasks ended")
	}
}

func TestSubscribeLogs_reportsMissingLogs(t *testing.T) {
	s := swarm(t, task("a", "n0", running), task("b", "n1", running), task("waits", "", pending), task("c", "removed", running), task("d", "n2", rejected))
	write(t, s, func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get("n1"))
		n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
		return tx.Update(n)
	})
	b, stop := lead(t, s)
	defer stop()
	n0 := listen(t, b, "n0")
	reader := read(t, b, web, nil)
	id := (<-n0.sent).GetId()
	p := publish(t, b, "n0")
	p.say <- lines(id, line("a", "n0", "from a", 1))
	p.say <- end(id)
	got, err := texts(reader)
	const want = "warning: incomplete log stream. some logs could not be retrieved for the following reasons: " +
		"node n1 is not available (with the lines of web.2.b), node removed is not available (with the lines of web.3.c)"
	if !slices.Equal(got, []string{"from a"}) || status.Code(err) != codes.Unknown || status.Convert(err).Message() != want {
		t.Errorf("the reader got %q, %v", got, err)
	}
}

func TestSubscribeLogs_missesOnlyLinesThatItCouldGet(t *testing.T) {
	old := task("a", "n1", swarmv1.TaskState_FAILED)
	old.Status.Timestamp = &timestamppb.Timestamp{Seconds: 100}
	s := swarm(t, old, task("b", "removed", swarmv1.TaskState_FAILED), task("c", "", pending))
	write(t, s, func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get("n1"))
		n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
		return tx.Update(n)
	})
	b, stop := lead(t, s)
	defer stop()
	for since, isComplete := range map[int64]bool{99: false, 101: true} {
		options := &swarmv1.LogSubscriptionOptions{Since: &timestamppb.Timestamp{Seconds: since}}
		if _, err := texts(read(t, b, web, options)); (err == nil) != isComplete {
			t.Errorf("since second %d: got %v", since, err)
		}
	}
}

func TestSubscribeLogs_doesNotWaitForANodeThatGoesDown(t *testing.T) {
	s := swarm(t, task("a", "n0", running))
	b, stop := lead(t, s)
	defer stop()
	n0 := listen(t, b, "n0")
	reader := read(t, b, web, nil)
	<-n0.sent
	write(t, s, func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get("n0"))
		n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
		return tx.Update(n)
	})
	if got, err := texts(reader); len(got) != 0 || status.Code(err) != codes.Unknown {
		t.Errorf("the reader got %q, %v", got, err)
	}
}

func TestPublishLogs_acceptsOnlyRequestedLogsOfTheNode(t *testing.T) {
	s := swarm(t, task("a", "n0", running), task("b", "n1", running), task("c", "n0", running))
	b, stop := lead(t, s)
	defer stop()
	read(t, b, &swarmv1.LogSelector{TaskIds: []string{"a"}}, follow)
	const id = "" // replaced with that of a new request, because a refusal ends one
	newID := func() string { return (<-listen(t, b, "n0").sent).GetId() }
	mislabeled := line("a", "n0", "x", 1)
	mislabeled.Context.ServiceId = "db"
	for name, c := range map[string]struct {
		node string
		say  *swarmv1.PublishLogsMessage
		want codes.Code
	}{
		"an unknown subscription":        {"n0", lines("other", line("a", "n0", "x", 1)), codes.NotFound},
		"a node that was not asked":      {"n1", lines(id, line("b", "n1", "x", 1)), codes.NotFound},
		"another node's name":            {"n0", lines(id, line("a", "n1", "x", 1)), codes.PermissionDenied},
		"another node's task":            {"n0", lines(id, line("b", "n0", "x", 1)), codes.PermissionDenied},
		"another service's name":         {"n0", lines(id, mislabeled), codes.PermissionDenied},
		"a task that was not requested":  {"n0", lines(id, line("c", "n0", "x", 1)), codes.PermissionDenied},
		"a task that there is not":       {"n0", lines(id, line("z", "n0", "x", 1)), codes.PermissionDenied},
		"a message that says of nothing": {"n0", lines(id, &swarmv1.LogMessage{}), codes.PermissionDenied},
	} {
		p := publish(t, b, c.node)
		c.say.SubscriptionId = cmp.Or(c.say.GetSubscriptionId(), newID())
		p.say <- c.say
		if err := <-p.ended; status.Code(err) != c.want {
			t.Errorf("%s: got %v", name, err)
		}
	}
	p := publish(t, b, "n0")
	p.say <- lines(newID())
	p.say <- lines("other")
	if err := <-p.ended; status.Code(err) != codes.InvalidArgument {
		t.Errorf("two subscriptions in one call: got %v", err)
	}
}

func TestSubscribeLogs_needsASelector(t *testing.T) {
	b, stop := lead(t, swarm(t))
	defer stop()
	if _, err := texts(read(t, b, nil, nil)); status.Code(err) != codes.InvalidArgument {
		t.Errorf("got %v", err)
	}
}
