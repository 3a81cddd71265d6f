package agent

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// statusServer records how the statuses of tasks arrive. It refuses that of the task "bad".
type statusServer struct {
	skepv1.UnimplementedStatusesServer
	swarmv1.UnimplementedDispatcherServer
	isDocker bool // it has no streams
	seen     chan string
}

func (s *statusServer) Report(stream skepv1.Statuses_ReportServer) error {
	s.seen <- "open"
	if s.isDocker {
		return s.UnimplementedStatusesServer.Report(stream)
	}
	for first := true; ; first = false {
		request, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			s.seen <- "close"
			return nil
		}
		if err != nil {
			return err
		}
		id := request.GetUpdates()[0].GetTaskId()
		if id == "bad" {
			return status.Error(codes.PermissionDenied, "refused by the test")
		}
		if s.seen <- id; first {
			_ = stream.Send(&swarmv1.UpdateTaskStatusResponse{}) // the next Recv returns the error
		}
	}
}

func (s *statusServer) UpdateTaskStatus(
	_ context.Context, r *swarmv1.UpdateTaskStatusRequest,
) (*swarmv1.UpdateTaskStatusResponse, error) {
	s.seen <- "call " + r.GetUpdates()[0].GetTaskId()
	return &swarmv1.UpdateTaskStatusResponse{}, nil
}

// report lets a worker report the start of each task to s, 100 ms after the one before. "pause" is a longer wait
// instead. It returns what s has seen, and the error of the worker if that has given up.
func (s *statusServer) report(t *testing.T, tasks ...string) (seen []string, failure error) {
	s.seen = make(chan string, 100)
	server, pipe := grpc.NewServer(), rpc.NewPipe()
	skepv1.RegisterStatusesServer(server, s)
	swarmv1.RegisterDispatcherServer(server, s)
	go func() { _ = server.Serve(pipe) }()
	defer server.Stop()
	conn, err := pipe.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	w, ended := &worker{sessionSynced: true, reportWake: wake.New()}, make(chan error, 1)
	go func() { ended <- w.reportStatuses(t.Context(), conn, "session") }()
	for _, id := range tasks {
		if id == "pause" {
			time.Sleep(statusStreamIdle)
			continue
		}
		running := &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
		w.mu.Lock()
		w.queueReport(&taskState{task: &swarmv1.Task{Id: id}, status: running})
		w.mu.Unlock()
		time.Sleep(100 * time.Millisecond)
	}
	for len(s.seen) > 0 {
		seen = append(seen, <-s.seen)
	}
	if len(ended) > 0 {
		failure = <-ended
	}
	return seen, failure
}

func TestReportStatuses_shareAStreamUntilAPause(t *testing.T) {
	for isDocker, want := range map[bool][]string{
		false: {"open", "a", "b", "close", "open", "c"},
		true:  {"open", "call a", "call b", "call c"},
	} {
		synctest.Test(t, func(t *testing.T) {
			got, err := (&statusServer{isDocker: isDocker}).report(t, "a", "b", "pause", "c")
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("with a manager of Docker: %v: got %q, %v, want %q", isDocker, got, err, want)
			}
		})
	}
}

func TestReportStatuses_failsAfterEachRefusal(t *testing.T) {
	for _, tasks := range [][]string{{"bad"}, {"a", "bad", "b"}, {"a", "bad", "pause"}} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := new(statusServer).report(t, tasks...); status.Code(err) != codes.PermissionDenied {
				t.Errorf("%q: got %v, want the refusal, so that a new session reports again", tasks, err)
			}
		})
	}
}
