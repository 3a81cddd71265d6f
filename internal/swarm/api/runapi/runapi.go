// Package runapi has the routes of skep run; see package oneoff. Package userapi checks the roles of their users.
package runapi

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/oneoffcontroller"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/oneoff"
)

// leaderTimeout limits each call to the leader.
const leaderTimeout = 20 * time.Second

// Router implements dockerapi.Router.
type Router struct{ Node Node }

// Node is this node. All methods need a manager.
type Node interface {
	Control(context.Context) (swarmv1.ControlClient, error)
	OneOffs(context.Context) (skepv1.OneOffsClient, error)
	CatchUp(context.Context) error
	Store() *store.Store
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodPost, Path: "/services/{name}" + oneoff.RunSuffix, Handler: s.run},
		{Method: http.MethodPost, Path: "/services/{name}" + oneoff.StartSuffix, Handler: s.start},
	}
}

// run creates a one-off, and holds it until it has ended and the client has left.
func (s Router) run(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	leader, err := s.Node.OneOffs(r.Context())
	if err != nil {
		return err
	}
	job, err := create(r, leader, vars["name"])
	if err != nil {
		return err
	}
	defer s.remove(r.Context(), job.GetServiceId())

	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	renewing.Go(func() { renew(ctx, leader, job.GetName()) })

	state := s.Node.Store()
	if state == nil || s.catchUp(ctx) != nil {
		return errdefs.ErrUnavailable.WithMessage("the swarm's leader does not answer; the command has not started")
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	if stream(ctx, w, state, job) {
		dockerapi.MarkComplete(ctx)
		<-ctx.Done() // the client may still be reading the container's output
	}
	return nil
}

func create(r *http.Request, leader skepv1.OneOffsClient, service string) (*skepv1.CreateOneOffResponse, error) {
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return nil, err
	}
	var asked oneoff.Request
	if err := json.Unmarshal(body, &asked); err != nil {
		return nil, dockerapi.Invalid("invalid JSON: %v", err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), leaderTimeout)
	defer cancel()
	job, err := leader.Create(ctx, &skepv1.CreateOneOffRequest{
		Service: service, Command: asked.Cmd, Entrypoint: asked.Entrypoint, Env: asked.Env,
		User: asked.User, Dir: asked.WorkingDir, Tty: asked.Tty,
	})
	return job, plainRefusal(err)
}

// plainRefusal returns a refusal of the leader without the prefix of gRPC, and other errors unchanged.
func plainRefusal(err error) error {
	if refusal := status.Convert(err); refusal.Code() == codes.FailedPrecondition {
		return errdefs.ErrConflict.WithMessage(refusal.Message())
	}
	return err
}

func (s Router) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return s.Node.CatchUp(ctx)
}

// renew renews the lease of a one-off until ctx is canceled.
func renew(ctx context.Context, leader skepv1.OneOffsClient, name string) {
	for backoff.Sleep(ctx, oneoffcontroller.RenewInterval) == nil {
		attempt, cancel := context.WithTimeout(ctx, oneoffcontroller.RenewInterval)
		_, _ = leader.Renew(attempt, &skepv1.OneOffRequest{Name: name}) // if all fail, the client sees the removal
		cancel()
	}
}

// remove removes a one-off. If that fails, its lease expires.
func (s Router) remove(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), oneoffcontroller.RenewInterval)
	defer cancel()
	if control, err := s.Node.Control(ctx); err == nil {
		_, _ = control.RemoveService(ctx, &swarmv1.RemoveServiceRequest{ServiceId: id})
	}
}

// stream writes an event for each change of a one-off. It reports whether it has written the last one.
func stream(ctx context.Context, w http.ResponseWriter, state *store.Store, job *skepv1.CreateOneOffResponse) bool {
	view, watch := state.Watch(store.KindTask, store.KindService)
	defer func() { watch.Close() }()
	for last := (oneoff.Event{}); ; {
		event := describe(view, job.GetTaskId())
		event.Name, event.TaskID = job.GetName(), job.GetTaskId()
		event.Node = view.Nodes.Get(view.Tasks.Get(event.TaskID).GetNodeId()).GetDescription().GetHostname()
		if event != last {
			if json.NewEncoder(w).Encode(event) != nil || http.NewResponseController(w).Flush() != nil {
				return false
			}
			last = event
		}
		if event.ExitCode != nil {
			return true
		}
		_, err := watch.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return false
		case err != nil: // the watch has fallen behind, or the store was replaced by a snapshot
			watch.Close()
			view, watch = state.Watch(store.KindTask, store.KindService)
		default:
			view = state.View()
		}
	}
}

func (s Router) start(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	ctx, cancel := context.WithTimeout(r.Context(), leaderTimeout)
	defer cancel()
	leader, err := s.Node.OneOffs(ctx)
	if err != nil {
		return err
	}
	if _, err := leader.Start(ctx, &skepv1.OneOffRequest{Name: vars["name"]}); err != nil {
		return plainRefusal(err)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
