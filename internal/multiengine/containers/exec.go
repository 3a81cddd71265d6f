package containers

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// maxExecs is how many execs are remembered. The oldest are dropped first; they are then
// looked up on the engines.
const maxExecs = 16384

// execIndex maps execs to their engines. The caller must synchronize access.
type execIndex struct {
	engines map[string]*engine.Engine
	ring    []string
	next    int
}

func newExecIndex() execIndex {
	return execIndex{engines: map[string]*engine.Engine{}, ring: make([]string, maxExecs)}
}

func (x *execIndex) put(id string, e *engine.Engine) {
	if _, known := x.engines[id]; known {
		x.engines[id] = e
		return
	}
	delete(x.engines, x.ring[x.next])
	x.ring[x.next] = id
	x.next = (x.next + 1) % len(x.ring)
	x.engines[id] = e
}

// RememberExec records the engine of a new exec. It refuses an ID that is invalid, or that belongs
// to an exec of another engine.
func (cs *Containers) RememberExec(id string, e *engine.Engine) error {
	if err := cs.cluster.CheckID(e, id); err != nil {
		return err
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if other := cs.execs.engines[id]; other != nil && other != e && cs.cluster.InSwarm() {
		return fmt.Errorf("engine %s reported the ID of an exec on %s for a new one", e.Name(), other.Name())
	}
	cs.execs.put(id, e)
	return nil
}

// ExecEngine returns the engine of an exec. It asks all engines if this manager has not
// created the exec, or has restarted since.
func (cs *Containers) ExecEngine(ctx context.Context, id string) (*engine.Engine, error) {
	cs.mu.Lock()
	e := cs.execs.engines[id]
	cs.mu.Unlock()
	if e == nil || e.State() == engine.Disconnected || e.State() == engine.Pending {
		// Unknown, or on an engine that may have returned under another address.
		var err error
		if e, err = cs.findExec(ctx, id); err != nil {
			return nil, err
		}
	}
	switch {
	case e == nil:
		return nil, state.Errorf(errdefs.ErrNotFound, "No such exec instance: %s", id)
	case !e.Answers():
		return nil, state.Unreachable(e, "Exec "+id+" is on unhealthy node "+e.Name())
	}
	return e, nil
}

// findExec asks the engines for an exec. It returns nil if none has it.
func (cs *Containers) findExec(ctx context.Context, id string) (*engine.Engine, error) {
	if len(id) != state.FullIDLen {
		return nil, nil
	}
	// The answer of a trusted engine ends the search. A worker could claim every exec, so its
	// answer counts only if no other engine has the exec.
	ctx, found := context.WithCancel(ctx)
	defer found()
	replies := fanout.Ask(ctx, cs.cluster.Answering(), fanout.AnswerTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/exec/" + id + "/json"}, nil, nil)
		if err == nil && cs.cluster.Trusted(e) {
			found()
		}
		return struct{}{}, err
	})
	claims, _ := fanout.Split(replies)
	if i := slices.IndexFunc(claims, func(r fanout.Reply[struct{}]) bool { return cs.cluster.Trusted(r.From) }); i >= 0 {
		claims = claims[i : i+1]
	}
	switch len(claims) {
	case 0:
		return nil, nil
	case 1:
		cs.mu.Lock()
		defer cs.mu.Unlock()
		cs.execs.put(id, claims[0].From)
		return claims[0].From, nil
	}
	return nil, state.Errorf(errdefs.ErrConflict, "exec %s is ambiguous: the nodes %s claim it; use the manager that created it",
		id, state.SomeOf(fanout.Names(claims)))
}
