package dispatcher_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestTasks_sendsAllTasksOfTheNodeAtEachChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := swarmWithoutTimeouts(t)
		d, stop := lead(t, s)
		defer stop()
		request := &swarmv1.TasksRequest{SessionId: (<-session(d, "n0", "").sent).GetSessionId()}
		serve := func(out *stream[swarmv1.TasksMessage]) error { return d.Tasks(request, out) }
		lists := call("n0", serve)
		expect := func(want ...string) {
			t.Helper()
			select {
			case message := <-lists.sent:
				var got []string
				for _, task := range message.GetTasks() {
					got = append(got, task.GetId())
				}
				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Errorf("got the tasks %v, want %v", got, want)
				}
			case err := <-lists.ended:
				t.Fatalf("the stream has ended: %v", err)
			}
		}
		assign := func(id, nodeID string) {
			task := &swarmv1.Task{Id: id, NodeId: nodeID, DesiredState: running, Status: &swarmv1.TaskStatus{State: assigned}}
			write(t, s, func(tx *store.Tx) error { return tx.Create(task) })
		}

		expect()
		assign("a", "n0")
		expect("a")
		assign("foreign", "n1")
		assign("b", "n0")
		expect("a", "b")
		write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("a")) })
		expect("b")

		<-session(d, "n1", "").sent
		if err := <-call("n1", serve).ended; status.Code(err) != codes.InvalidArgument {
			t.Errorf("with the session of another node: %v", err)
		}
	})
}
