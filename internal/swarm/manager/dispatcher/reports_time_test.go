package dispatcher_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// wrongType is field 1 as a number, in messages that have a string or a message there.
const wrongType = "\x08\x07"

func key(b byte) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{b}, 32)) }

// described returns the description of a node of skep, with its current key and another one.
func described(hostname string, keys ...string) *swarmv1.NodeDescription {
	plugins := []*swarmv1.PluginDescription{{Type: "Engine API", Name: "full"}}
	kind := "Network key"
	for _, k := range keys {
		plugins = append(plugins, &swarmv1.PluginDescription{Type: kind, Name: k})
		kind = "Other network key"
	}
	return &swarmv1.NodeDescription{Hostname: hostname, Engine: &swarmv1.EngineDescription{Plugins: plugins}}
}

// describe starts or resumes a session from addr, and closes its stream.
func describe(d *dispatcher.Dispatcher, nodeID, addr string, r *swarmv1.SessionRequest) (sessionID string, err error) {
	s := call(nodeID, func(s *stream[swarmv1.SessionMessage]) error {
		s.ctx = rpc.WithCaller(s.ctx, rpc.Caller{NodeID: nodeID, ClusterID: "c", Addr: addr + ":4242"})
		return d.Session(r, s)
	})
	select {
	case first := <-s.sent:
		s.hangUp()
		<-s.ended
		return first.GetSessionId(), nil
	case err := <-s.ended:
		return "", err
	}
}

func TestSession_givesNoNodeTheHostnameOrKeyOfAnother(t *testing.T) {
	const here, elsewhere = "10.0.0.1", "10.0.0.2"
	for name, c := range map[string]struct {
		holder        swarmv1.NodeStatus_State
		role          swarmv1.NodeRole
		addr          string
		before, after *swarmv1.NodeDescription
		want          *swarmv1.NodeDescription
		message       string
	}{
		"a new name and key": {
			before: described("web", key(3)), after: described("www", key(4)), want: described("www", key(4)),
		},
		"a rename to a name in use": {
			before: described("web"), after: described("Store"), want: described("web"), message: "listed as web",
		},
		"a rename to a name that constraints take for it": {
			before: described("web"), after: described("ſtore"), want: described("web"), message: "listed as web",
		},
		"a rename to the name of a node that is down": {
			holder: down,
			before: described("web"), after: described("store"), want: described("web"), message: "listed as web",
		},
		"a new node with a name in use": {
			after: described("store"), want: described("store-second"), message: "node holder has the hostname",
		},
		"a new node that replaces one that is down": {
			holder: down, after: described("store"), want: described("store"), message: "match both",
		},
		"a duplicate that is stored already": {
			before: described("store"), after: described("store", key(3)), want: described("store", key(3)),
			message: "match both",
		},
		"a manager": {
			role: swarmv1.NodeRole_MANAGER, after: described("store"), want: described("store"), message: "match both",
		},
		"a second node of the same machine": {
			addr: here, after: described("store", key(1)), want: described("store", key(1)),
		},
		"the current key of another node": {
			holder: down, after: described("web", key(1)), want: described("web"), message: "holder has its key",
		},
		"the next key of another node, in another spelling": {
			after: described("web", key(3), key(2)+"\n"), want: described("web", key(3)), message: "holder has its key",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := swarmWithoutTimeouts(t)
				holder := &swarmv1.Node{
					Id: "holder", Description: described("store", key(1), key(2)),
					Status: &swarmv1.NodeStatus{State: c.holder, Addr: here},
				}
				create(t, s, holder, &swarmv1.Node{Id: "second-node", Role: c.role, Description: c.before})
				d, stop := lead(t, s)
				defer stop()
				if c.addr == "" {
					c.addr = elsewhere
				}
				var first *swarmv1.Node
				for range 2 {
					_, err := describe(d, "second-node", c.addr, &swarmv1.SessionRequest{Description: c.after})
					if err != nil {
						t.Fatal(err)
					}
					n := s.View().Nodes.Get("second-node")
					if !n.GetDescription().EqualVT(c.want) {
						t.Errorf("got %v, want %v", n.GetDescription(), c.want)
					}
					got := n.GetStatus().GetMessage()
					if !strings.Contains(got, c.message) || c.message == "" && got != "" {
						t.Errorf("got the message %q, want %q", got, c.message)
					}
					if first != nil && n != first {
						t.Error("the node was written again in its next session")
					}
					first = n
				}
			})
		})
	}
}

func TestSession_givesAHostnameAwayOnceItsNodeIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarmWithoutTimeouts(t)
		d, stop := lead(t, s)
		defer stop()
		report := func(node, addr, want string) {
			t.Helper()
			_, err := describe(d, node, addr, &swarmv1.SessionRequest{Description: described("db")})
			if got := s.View().Nodes.Get(node).GetDescription().GetHostname(); err != nil || got != want {
				t.Errorf("%s is listed as %s, want %s: %v", node, got, want, err)
			}
		}
		report("n0", "10.0.0.1", "db")
		report("n1", "10.0.0.2", "db-n1")
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Nodes.Get("n0")) })
		report("n1", "10.0.0.2", "db")
		if message := s.View().Nodes.Get("n1").GetStatus().GetMessage(); message != "" {
			t.Errorf("the node still has the message %q", message)
		}
	})
}

func TestSession_checksDescriptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarmWithoutTimeouts(t)
		d, stop := lead(t, s)
		defer stop()
		request := &swarmv1.SessionRequest{Description: described("web")}
		request.Description.Engine.ProtoReflect().SetUnknown([]byte(wrongType))
		id, err := describe(d, "n0", "10.0.0.1", request)
		if got := s.View().Nodes.Get("n0").GetDescription(); err != nil || !got.EqualVT(described("web")) {
			t.Errorf("got %v, %v, want the description without its unknown field", got, err)
		}
		for what, bad := range map[string]*swarmv1.NodeDescription{
			"a long hostname":     described(strings.Repeat("x", 256)),
			"a control character": described("web\r"),
			"three keys":          described("web", key(1), key(2), key(3)),
			"a large description": described("web", strings.Repeat("?", 256<<10)),
			"no skep any more":    {Hostname: "web"},
		} {
			_, err := describe(d, "n0", "10.0.0.1", &swarmv1.SessionRequest{SessionId: id, Description: bad})
			if status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: got %v", what, err)
			}
		}
		large := strings.Repeat("?", 250<<10)
		for i := 0; i < 200 && err == nil; i++ {
			changed := described(fmt.Sprint("web", i), large)
			_, err = describe(d, "n0", "10.0.0.1", &swarmv1.SessionRequest{SessionId: id, Description: changed})
		}
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("200 large descriptions at once: got %v", err)
		}
	})
}

func TestUpdateTaskStatus_findsTheCauseItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, web := swarmWithoutTimeouts(t), task("a", "n0", assigned)
		web.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "web:2"}}}
		create(t, s, web)
		d, stop := lead(t, s)
		defer stop()
		claim := &swarmv1.TaskStatus{State: swarmv1.TaskState_REJECTED, Err: "manifest unknown"}
		extension.SetCause(claim, &swarmv1.Cause{Kind: swarmv1.Cause_EVICTED})
		err := join(t, d, "n0").report(d, "a", claim)
		synctest.Wait()
		got := s.View().Tasks.Get("a").GetStatus().GetCause()
		if err != nil || got.GetKind() != swarmv1.Cause_TAG_UNKNOWN || got.GetSubject() != "web:2" {
			t.Errorf("got the cause %v, %v", got, err)
		}
	})
}

func TestUpdateTaskStatus_checksStatuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarmWithoutTimeouts(t)
		create(t, s, task("pending", "n0", swarmv1.TaskState_PENDING))
		create(t, s, task("a", "n0", assigned), task("b", "n0", assigned))
		d, stop := lead(t, s)
		defer stop()
		a := join(t, d, "n0")
		report := func(id string, status *swarmv1.TaskStatus) (*swarmv1.TaskStatus, error) {
			err := a.report(d, id, status)
			synctest.Wait()
			return s.View().Tasks.Get(id).GetStatus(), err
		}
		if got, _ := report("pending", &swarmv1.TaskStatus{State: running}); got.GetState() == running {
			t.Error("a node has started a task that the scheduler has not assigned")
		}
		if got, _ := report("a", &swarmv1.TaskStatus{State: running + 1}); got.GetState() != assigned {
			t.Errorf("the undefined state %v was stored", got.GetState())
		}
		ports := &swarmv1.PortStatus{}
		ports.ProtoReflect().SetUnknown([]byte(wrongType))
		got, err := report("a", &swarmv1.TaskStatus{State: running, PortStatus: ports})
		stored, _ := got.MarshalVT()
		if got.GetState() != running || new(swarmv1.TaskStatus).UnmarshalVT(stored) != nil {
			t.Errorf("got %v, %v, want a status that other managers can decode", got, err)
		}

		many := &swarmv1.PortStatus{Ports: []*swarmv1.PortConfig{{Name: strings.Repeat("x", 60<<10)}}}
		for i := 0; i < 2000 && err == nil; i++ {
			_, err = report("a", &swarmv1.TaskStatus{State: running, Message: fmt.Sprint(i), PortStatus: many})
		}
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("2,000 large statuses of one state at once: got %v", err)
		}
		if got, err := report("b", &swarmv1.TaskStatus{State: running, PortStatus: many}); got.GetState() != running {
			t.Errorf("a new state was refused: %v", err)
		}
	})
}
