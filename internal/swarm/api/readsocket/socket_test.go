package readsocket_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/eventfeed"
	"github.com/skep/skep/internal/swarm/api/readsocket"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/node"
)

// worker is a node of a swarm with one manager that answers.
type worker struct {
	swarmapi.Node
	manager     *bufconn.Listener
	unreachable atomic.Int32 // how many of the next connections fail
	made, open  atomic.Int32 // connections
}

func (*worker) Local() node.Local        { return node.Local{State: node.Active, NodeID: "worker"} }
func (*worker) Changed() <-chan struct{} { return nil }

func (*worker) Control(context.Context) (swarmv1.ControlClient, error) { return nil, node.ErrWorker }
func (*worker) Watch(context.Context) (swarmv1.WatchClient, error)     { return nil, node.ErrWorker }

func (w *worker) ConnectManager(context.Context) (*grpc.ClientConn, func(bool), error) {
	fails := w.unreachable.Add(-1) >= 0
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		if fails {
			return nil, net.ErrClosed
		}
		return w.manager.DialContext(ctx)
	}
	conn, err := grpc.NewClient("passthrough:manager", grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	w.made.Add(1)
	w.open.Add(1)
	return conn, func(bool) {
		w.open.Add(-1)
		_ = conn.Close()
	}, err
}

type manager struct {
	skepv1.UnimplementedReadingServer
	taskEnded chan struct{}
}

func (manager) ListNodes(context.Context, *swarmv1.ListNodesRequest) (*swarmv1.ListNodesResponse, error) {
	return &swarmv1.ListNodesResponse{}, nil
}

func (m manager) Watch(_ *swarmv1.WatchRequest, out skepv1.Reading_WatchServer) error {
	if err := out.Send(&swarmv1.WatchMessage{}); err != nil {
		return err
	}
	select {
	case <-m.taskEnded:
	case <-out.Context().Done():
	}
	return status.Error(codes.PermissionDenied, "no task")
}

// start returns a worker with its Node, and a function that ends its task.
func start(t *testing.T) (*worker, *readsocket.Node, func()) {
	w, m, server := &worker{manager: bufconn.Listen(1 << 16)}, manager{taskEnded: make(chan struct{})}, grpc.NewServer()
	skepv1.RegisterReadingServer(server, m)
	n := readsocket.New(w)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(w.manager) })
	running.Go(func() { _ = eventfeed.New(n, slog.New(slog.DiscardHandler)).Run(t.Context()) })
	t.Cleanup(func() {
		server.Stop()
		running.Wait()
		n.Close()
	})
	return w, n, func() { close(m.taskEnded) }
}

// refusal returns the error with which the API has to answer a request.
func refusal(t *testing.T, n *readsocket.Node, path string) (err error) {
	n.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if access.UserOf(r.Context()).IsAdmin() {
			t.Error("the request is an admin's")
		}
		err = access.RefusalOf(r.Context())
	})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, http.NoBody))
	return err
}

func TestNode_isConnectedOnlyFromTheFirstRequestUntilTheTaskEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n, endTask := start(t)
		connectionsAfterAMinute := func(made, open int32) {
			t.Helper()
			time.Sleep(time.Minute + time.Second)
			if w.made.Load() != made || w.open.Load() != open {
				t.Errorf("%d connections were made and %d are open, want %d and %d",
					w.made.Load(), w.open.Load(), made, open)
			}
		}
		connectionsAfterAMinute(0, 0)
		if err := refusal(t, n, "/v1.44/events"); err != nil {
			t.Error(err)
		}
		connectionsAfterAMinute(1, 1)
		endTask()
		connectionsAfterAMinute(1, 0)
	})
}

func TestNode_triesOtherManagersAndIsThenUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, n, _ := start(t)
		control, err := n.Control(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		w.unreachable.Store(1000)
		if _, err := control.ListNodes(t.Context(), &swarmv1.ListNodesRequest{}); status.Code(err) != codes.Unavailable {
			t.Errorf("without a manager: got %v", err)
		}
		w.unreachable.Store(2)
		if _, err := control.ListNodes(t.Context(), &swarmv1.ListNodesRequest{}); err != nil {
			t.Errorf("with the third manager: got %v", err)
		}
		n.Close()
		w.unreachable.Store(1000)
		if err := refusal(t, n, "/events"); !errdefs.IsUnavailable(err) {
			t.Errorf("events without a manager: got %v", err)
		}
	})
}
