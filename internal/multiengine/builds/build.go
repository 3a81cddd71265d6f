package builds

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/prune"
	"github.com/skep/skep/internal/multiengine/state"
)

// Placement is the engine that was selected for a build. It reserves the build's
// resources there until Release.
type Placement struct {
	Engine *engine.Engine
	Query  url.Values // the build's query without its placement arguments
	// Release must be called when the build has ended, whether or not it succeeded.
	Release func()
}

// PlaceBuild selects an engine for a build as for a container: by the requested resources
// and by build arguments such as constraint:rack==a. query is that of the build request.
func (b *Builds) PlaceBuild(ctx context.Context, query url.Values) (*Placement, error) {
	r, sent, err := b.readBuild(ctx, query)
	if err != nil {
		return nil, err
	}
	reserved, err := b.cluster.Reserve(r)
	if err != nil {
		return nil, err
	}
	if shares := buildLimit(sent, "cpushares"); shares > 0 {
		sent.Set("cpushares", strconv.FormatInt(b.cluster.Shares().ToEngine(shares, reserved.Engine.Identity().CPUs), 10))
	}
	return &Placement{Engine: reserved.Engine, Query: sent, Release: func() { b.cluster.Release(reserved) }}, nil
}

// readBuild returns the placement request of a build and the query to send to the engine.
func (b *Builds) readBuild(ctx context.Context, query url.Values) (*state.Request, url.Values, error) {
	sent := url.Values{}
	maps.Copy(sent, query)
	r := &state.Request{}
	env, err := extractPlacementArgs(sent)
	if err != nil {
		return nil, nil, err
	}
	// Images do not store the expressions in labels as containers do.
	expressions, _ := state.ExtractExpressions(map[string]string{}, env)
	if err := r.ReadExpressions(expressions); err != nil {
		return nil, nil, err
	}
	b.cluster.AskForAffinities(ctx, r)
	r.CPU, r.Memory = b.buildResources(sent)
	if err := b.readBuildNetwork(r, sent); err != nil {
		return nil, nil, err
	}
	if !r.HasPreferences() { // the user's preferences take precedence over those that skep adds
		r.Affinities = append(r.Affinities, cacheAffinities(sent)...)
	}
	return r, sent, nil
}

// extractPlacementArgs removes the build arguments that are placement expressions from the
// query and returns them. The CLI splits an argument at its first "=", so constraint:a==b
// arrives as the value "=b" of constraint:a.
func extractPlacementArgs(query url.Values) (env []string, err error) {
	text := query.Get("buildargs")
	if text == "" {
		return nil, nil
	}
	var args map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &args); err != nil {
		return nil, state.Invalidf("error reading build args: %v", err)
	}
	for _, key := range slices.Sorted(maps.Keys(args)) { // the order of soft expressions can decide the node
		raw := args[key]
		if !state.IsExpression(key) {
			continue
		}
		var value string
		if err := json.Unmarshal(raw, &value); err != nil {
			return nil, state.Invalidf("error reading build arg %s: %v", key, err)
		}
		env = append(env, key+"="+value)
		delete(args, key)
	}
	if len(env) > 0 {
		rest, err := json.Marshal(args)
		rawjson.Must(err)
		query.Set("buildargs", string(rest))
	}
	return env, nil
}

// defaultPeriod is the kernel's default period for CPU quotas, in microseconds.
const defaultPeriod = 100_000

// buildResources returns the nano-CPUs and the bytes of memory that a build's steps may use,
// computed as for a container.
func (b *Builds) buildResources(query url.Values) (cpu, memory int64) {
	host := engine.HostConfig{CpuShares: buildLimit(query, "cpushares")}
	if quota := buildLimit(query, "cpuquota"); quota > 0 {
		period := buildLimit(query, "cpuperiod")
		if period == 0 {
			period = defaultPeriod
		}
		host.NanoCpus = int64(float64(quota) / float64(period) * state.NanoCPU)
	}
	return b.cluster.Shares().Requested(&host), buildLimit(query, "memory")
}

// buildLimit parses a resource limit as engines do: 0, no limit, if it is not a number.
func buildLimit(query url.Values, key string) int64 {
	n, _ := strconv.ParseInt(query.Get(key), 10, 64)
	return max(n, 0)
}

// readBuildNetwork restricts a build whose steps use a network to the engines that have that
// network.
func (b *Builds) readBuildNetwork(r *state.Request, query url.Values) error {
	given := query.Get("networkmode")
	r.Dependencies = state.Dependencies(&engine.HostConfig{NetworkMode: given})
	name, on := b.networks.FindLocal(given)
	if on == nil {
		return nil
	}
	query.Set("networkmode", name)
	return r.Restrict(on, "network "+given)
}

// cacheAffinities returns soft affinities for engines that have an image with the build's
// own tag or one of its cache-from images. Their cached layers save build steps. Also, a tag
// rebuilt on another engine would afterwards refer to different images on different engines.
func cacheAffinities(query url.Values) (found []placement.Expression) {
	var names []string
	_ = json.Unmarshal([]byte(query.Get("cachefrom")), &names) // the engine reports invalid JSON
	for _, name := range append(query["t"], names...) {
		familiar := images.FamiliarName(name)
		if familiar == "" {
			continue
		}
		if e, err := placement.ParseExpression("image==~" + familiar); err == nil {
			found = append(found, e)
		}
	}
	return found
}

// CancelBuild cancels a build on its engine, or on all engines if this manager did not place
// the build.
func (b *Builds) CancelBuild(ctx context.Context, query url.Values, v apiversion.Version) error {
	id := query.Get("id")
	if id == "" {
		return state.Invalidf("build ID not provided")
	}
	engines := b.cluster.Answering()
	if at := b.bindings.lookup(bindingKey{buildBinding, id}); at != nil {
		if i := slices.IndexFunc(engines, func(e *engine.Engine) bool { return e == at }); i >= 0 {
			engines = engines[i : i+1]
		}
	}
	if len(engines) == 0 {
		return state.NoHealthyNode()
	}
	replies := fanout.Ask(ctx, engines, fanout.AnswerTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, e.Call(ctx, engine.Request{Method: http.MethodPost, Path: "/build/cancel", Query: query, Version: v}, nil, nil)
	})
	done, failed := fanout.Split(replies)
	if len(done) == 0 {
		return fanout.PartialError(failed, nil, "")
	}
	return nil
}

// PruneBuilds removes build caches on all engines.
func (b *Builds) PruneBuilds(ctx context.Context, query url.Values, v apiversion.Version) ([]byte, error) {
	return prune.SendQuery(ctx, b.cluster, "/build/prune", query, v)
}
