package containers

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// Rename renames a container. It fails if another container on any engine has the name.
func (cs *Containers) Rename(ctx context.Context, found *state.Container, name string) error {
	name = state.PlainName(name)
	cs.cluster.CatchUp(ctx) // another manager may just have renamed the container that had this name
	res, err := cs.cluster.ReserveName(name, found.ID)
	if err != nil {
		return err
	}
	defer cs.cluster.Release(res)
	// Like a create, the request continues when the client hangs up.
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fanout.AnswerTimeout)
	defer cancel()
	err = found.Engine.Call(callCtx, engine.Request{
		Method: http.MethodPost, Path: "/containers/" + found.ID + "/rename", Query: url.Values{"name": {name}},
	}, nil, nil)
	if err != nil {
		return err
	}
	cs.formerNames.add(found)
	cs.cluster.Refresh(ctx, found.Engine, found.ID)
	return nil
}

// Update changes the resources or the restart policy of a container, and returns the engine's response.
func (cs *Containers) Update(ctx context.Context, found *state.Container, body []byte, v apiversion.Version) ([]byte, error) {
	var answer []byte
	r := engine.Request{Method: http.MethodPost, Path: "/containers/" + found.ID + "/update", Version: v}
	if err := found.Engine.Call(ctx, r, json.RawMessage(body), &answer); err != nil {
		return nil, err
	}
	cs.cluster.Refresh(ctx, found.Engine, found.ID)
	return answer, nil
}

// Remove removes a container.
func (cs *Containers) Remove(ctx context.Context, found *state.Container, query url.Values) error {
	r := engine.Request{Method: http.MethodDelete, Path: "/containers/" + found.ID, Query: query}
	err := found.Engine.Call(ctx, r, nil, nil)
	if err == nil && query.Get("link") == "" { // with link, only one of its names is removed
		cs.formerNames.add(found)
		found.Engine.ForgetContainer(found.ID)
		cs.cluster.RefreshLinked(ctx, found.Engine, found.Host.Links)
		isVolume := func(m engine.Mount) bool { return m.Type == "volume" }
		if query.Get("v") != "" && slices.ContainsFunc(found.Mounts, isVolume) {
			cs.cluster.RefreshInventory(ctx, "volumes", found.Engine, found.Engine.RefreshVolumes)
		}
		return nil
	}
	cs.cluster.Refresh(ctx, found.Engine, found.ID)
	return err
}

// maxFormerNames is the maximum number of remembered names; the oldest are dropped first.
const maxFormerNames = 1000

// replaceWithin is how long after a container has lost its name a new container of that name
// is treated as its replacement.
const replaceWithin = time.Minute

// formerNames remembers the names that containers have recently lost by being removed or
// renamed.
type formerNames struct {
	mu    sync.Mutex
	names []formerName // the oldest first; guarded by mu
}

type formerName struct {
	name string
	of   *state.Container
	at   time.Time
}

func (f *formerNames) add(old *state.Container) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.names = append(f.names, formerName{old.Name(), old, time.Now()})
	f.names = f.names[max(0, len(f.names)-maxFormerNames):]
}

// last returns the last container that had the name, or nil if no container has lost it
// within replaceWithin.
func (f *formerNames) last(name string) *state.Container {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range slices.Backward(f.names) {
		if n.name == name && time.Since(n.at) < replaceWithin {
			return n.of
		}
	}
	return nil
}

// FormerlyNamed returns the last container that had the name and has recently lost it, or nil.
func (cs *Containers) FormerlyNamed(name string) *state.Container { return cs.formerNames.last(name) }
