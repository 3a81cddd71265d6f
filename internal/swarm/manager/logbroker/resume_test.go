package logbroker_test

import (
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/logbroker"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// session is a node's stream of requests.
type session struct {
	*stream[swarmv1.SubscriptionMessage]
	t         *testing.T
	broker    *logbroker.Broker
	nodeID    string
	request   *swarmv1.SubscriptionMessage
	publisher *publisher
}

// connect opens a session, and waits for its first request.
func connect(t *testing.T, b *logbroker.Broker, nodeID string) *session {
	return (&session{stream: listen(t, b, nodeID), t: t, broker: b, nodeID: nodeID}).next()
}

func (s *session) next() *session {
	for s.request = <-s.sent; s.request.GetClose(); {
		s.request = <-s.sent
	}
	s.publisher = publish(s.t, s.broker, s.nodeID)
	return s
}

// send publishes a line for each word. "a3" is a line of task a at second 103.
func (s *session) send(words string) *session {
	for word := range strings.FieldsSeq(words) {
		s.publisher.say <- lines(s.request.GetId(), line(word[:1], s.nodeID, word+"\n", 100+int64(word[1]-'0')))
	}
	synctest.Wait()
	return s
}

func (s *session) finish() *session {
	s.publisher.say <- end(s.request.GetId())
	return s
}

// client is a reader that keeps its positions.
type client struct {
	*stream[swarmv1.SubscribeLogsMessage]
	t         *testing.T
	positions map[string]*swarmv1.LogPosition
}

func subscribe(t *testing.T, b *logbroker.Broker, options *swarmv1.LogSubscriptionOptions) *client {
	c := &client{stream: read(t, b, web, options), t: t, positions: map[string]*swarmv1.LogPosition{}}
	c.want("")
	return c
}

// want checks the lines that arrive without a wait.
func (c *client) want(want string) {
	c.t.Helper()
	var got []string
	for {
		synctest.Wait()
		select {
		case m := <-c.sent:
			maps.Copy(c.positions, m.GetCheckpoint().GetTasks())
			for _, l := range m.GetMessages() {
				got = append(got, strings.TrimSpace(string(l.GetData())))
			}
		default:
			if strings.Join(got, " ") != want {
				c.t.Errorf("got %q, want %q", got, want)
			}
			return
		}
	}
}

// withThreeTasks runs test with the tasks a and b on n0, and c on n1.
func withThreeTasks(t *testing.T, test func(*testing.T, *store.Store, *logbroker.Broker)) {
	synctest.Test(t, func(t *testing.T) {
		s := swarm(t, task("a", "n0", running), task("b", "n0", running), task("c", "n1", running))
		b, stop := lead(t, s)
		defer stop()
		test(t, s, b)
	})
}

func TestSubscribeLogs_mergesPastLinesBeforeItFollows(t *testing.T) {
	withThreeTasks(t, func(t *testing.T, _ *store.Store, b *logbroker.Broker) {
		reader := subscribe(t, b, follow)
		n0 := connect(t, b, "n0").send("a1 b3 a5").finish().next().send("b3 a5 a7")
		reader.want("")
		n1 := connect(t, b, "n1").send("c2 c4")
		reader.want("a1 c2 b3 c4")
		n1.send("c6").finish()
		reader.want("a5 c6 a7")
		n0.send("b8")
		reader.want("b8")
	})
}

func TestSubscribeLogs_continuesEachTaskInANewSession(t *testing.T) {
	withThreeTasks(t, func(t *testing.T, _ *store.Store, b *logbroker.Broker) {
		reader := subscribe(t, b, nil)
		connect(t, b, "n1").finish()
		close(connect(t, b, "n0").send("b9 a1 a2").publisher.say) // as a forwarding manager does for a lost node
		reader.want("b9 a1 a2")
		n0 := connect(t, b, "n0")
		if r := n0.request; r.GetOptions().GetSince().GetSeconds() != 101 || r.GetTaskSince()["b"].GetSeconds() != 108 {
			t.Errorf("got the request %v, want one that begins just before the last line of each task", r)
		}
		n0.send("a1 a2 a2' a3 b9").finish()
		reader.want("a2' a3")
		if err := <-reader.ended; err != nil {
			t.Error(err)
		}
	})
}

func TestSubscribeLogs_continuesWithTheNextLeader(t *testing.T) {
	withThreeTasks(t, func(t *testing.T, s *store.Store, b *logbroker.Broker) {
		options := &swarmv1.LogSubscriptionOptions{Follow: true, Tail: -4}
		reader := subscribe(t, b, options)
		connect(t, b, "n0").send("a1 b1 a5")
		connect(t, b, "n1").send("c2")
		reader.want("a1 b1 c2")
		reader.hangUp()
		write(t, s, func(tx *store.Tx) error { return tx.Create(task("d", "n2", running)) })
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("b")) })

		next, stop := lead(t, s)
		defer stop()
		resume := &swarmv1.LogCheckpoint{Tasks: maps.Clone(reader.positions)}
		reader.stream = call(t, "m", func(s *stream[swarmv1.SubscribeLogsMessage]) error {
			return next.SubscribeLogs(&swarmv1.SubscribeLogsRequest{Selector: web, Options: options, Resume: resume}, s)
		})
		for node, words := range map[string]string{"n0": "a1 a5", "n1": "c2 c3", "n2": "d4"} {
			if r := connect(t, next, node).send(words).finish().request; r.GetOptions().GetTail() != 0 {
				t.Errorf("%s is asked for its last lines only: %v", node, r)
			}
		}
		reader.want("skep: task b was removed before its log was read to the end c3 d4 a5")
	})
}

func TestSubscribeLogs_appliesTailOnlyToTasksThatExisted(t *testing.T) {
	withThreeTasks(t, func(t *testing.T, s *store.Store, b *logbroker.Broker) {
		reader := subscribe(t, b, &swarmv1.LogSubscriptionOptions{Follow: true, Tail: -1})
		connect(t, b, "n1").finish()
		n0 := connect(t, b, "n0").send("a2").finish().next()
		write(t, s, func(tx *store.Tx) error { return tx.Create(task("d", "n0", assigned)) })
		write(t, s, func(tx *store.Tx) error { return tx.Create(task("e", "n2", assigned)) })
		n2 := connect(t, b, "n2")
		for _, n := range []*session{n0, n2} {
			if o := n.request.GetOptions(); o.GetTail() != 0 || !o.GetFollow() {
				t.Errorf("%s follows with %v", n.nodeID, o)
			}
		}
		n0.send("a1 a2 a3 d4")
		n2.send("e5")
		reader.want("a3 d4 e5")
		reader.hangUp()
		if m := <-n0.sent; !m.GetClose() {
			t.Errorf("got %v after the reader disconnected, want Close", m)
		}
	})
}

func TestSubscribeLogs_reportsLostNodesAndLinesToAFollower(t *testing.T) {
	withThreeTasks(t, func(t *testing.T, s *store.Store, b *logbroker.Broker) {
		lost := func(tasks string) string {
			return " is not available: the lines of " + tasks + " are missing until it returns"
		}
		reader := subscribe(t, b, follow)
		n0, silent := connect(t, b, "n0").send("a2").finish().next(), connect(t, b, "n1")
		time.Sleep(30 * time.Second)
		reader.want(`skep: node "n1"` + lost("web.3.c") + " a2")
		silent.send("c1").finish()
		reader.want(`skep: node "n1" is available again c1`)
		time.Sleep(time.Hour)
		reader.want("")

		n0.hangUp()
		time.Sleep(10 * time.Second)
		reader.want(`skep: node "n0"` + lost("web.1.a, web.2.b"))
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("b")) })
		reader.want("")
		n0 = connect(t, b, "n0")
		reader.want("skep: task web.2.b was removed before its log was read to the end")
		n0.send("a9")
		reader.want(`skep: lines of task web.1.a may be missing: its node no longer has them skep: node "n0" is available again a9`)

		write(t, s, func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("n1"))
			n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
			return tx.Update(n)
		})
		reader.want(`skep: node "n1"` + lost("web.3.c"))
	})
}
