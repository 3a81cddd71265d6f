// Package prune removes unused objects on all engines, or on selected ones.
package prune

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// Timeout is how long an engine may take to prune, as deleting many layers is slow. The
// request is canceled earlier if the engine stops answering its probes.
const Timeout = 10 * time.Minute

// Request is a prune request for all answering engines, or for those selected by the filter
// node. With RunHere, it is for this machine's engine unless it has that filter.
type Request struct {
	Path    string
	Query   url.Values // without the filters, which are in Filters
	Filters apifilter.Args
	Version apiversion.Version
	// Adapt, if set, returns the filters to send to one engine.
	Adapt func(*engine.Engine, apifilter.Args) apifilter.Args
	// Instead, if set, may prune an engine in another way, and return the response. If it returns
	// neither that nor an error, the request is sent.
	Instead func(context.Context, *engine.Engine) (*rawjson.Object, error)
	// Deleted is the key in the response under which engines list the names of what they have
	// removed; "" if they list no names. Each name is listed once. With Config.NodeNames, it is
	// listed as NODE/name, except for the names that Shared returns for the engine: those of
	// objects that several nodes share.
	Deleted string
	Shared  func(*engine.Engine) []string
}

// IncompleteError is why a prune has kept objects that it could not judge, or has not recorded a removal.
type IncompleteError struct{ Reason error }

func (e IncompleteError) Error() string {
	return "the prune is incomplete: " + e.Reason.Error() + "; it may have removed other unused objects"
}

func (IncompleteError) Unwrap() error { return errdefs.ErrUnavailable }

// KeptFor returns the error for an object that was kept because an engine does not answer.
func KeptFor(silent *engine.Engine, object string) error {
	return IncompleteError{fmt.Errorf("node %s does not answer, so what its containers may use was kept, such as %s",
		silent.Name(), object)}
}

// SendQuery sends a prune request whose filters are in its query.
func SendQuery(ctx context.Context, c *state.Cluster, path string, query url.Values, v apiversion.Version) ([]byte, error) {
	filters, err := apifilter.Parse(query.Get("filters"))
	if err != nil {
		return nil, err
	}
	return Send(ctx, c, Request{Path: path, Query: query, Filters: filters, Version: v})
}

// Send sends a prune request and merges the responses. Engines that fail are logged and left
// out, unless all fail or one has an IncompleteError. When it returns, the cached inventories reflect the result.
func Send(ctx context.Context, c *state.Cluster, p Request) ([]byte, error) {
	from, err := selectNodes(c, p.Filters.Get("node"))
	if err != nil {
		return nil, err
	}
	// Determined before the request, because engines no longer list what they have removed.
	shared := map[*engine.Engine][]string{}
	if p.Deleted != "" && c.Config.NodeNames {
		for _, e := range from {
			shared[e] = p.Shared(e)
		}
	}
	replies := fanout.Ask(ctx, from, Timeout, func(ctx context.Context, e *engine.Engine) (*rawjson.Object, error) {
		// A prune that fails may have removed some objects.
		defer c.RefreshInventory(ctx, "all", e, e.RefreshAll)
		o, err := p.send(ctx, e)
		if err == nil && p.Deleted != "" && c.Config.NodeNames {
			err = addNode(e, o, p.Deleted, shared[e])
		}
		return o, err
	})
	for _, r := range replies {
		if errors.As(r.Err, new(IncompleteError)) {
			return nil, r.Err
		}
	}
	merged, err := fanout.Merge(c.Config.Logger, "prune failed on some engines", replies)
	if err != nil || p.Deleted == "" {
		return merged, err
	}
	return uniqueNames(merged, p.Deleted)
}

func (p *Request) send(ctx context.Context, e *engine.Engine) (*rawjson.Object, error) {
	if p.Instead != nil {
		if o, err := p.Instead(ctx, e); o != nil || err != nil {
			return o, err
		}
	}
	query := url.Values{}
	maps.Copy(query, p.Query)
	query.Del("filters")
	filters := p.Filters.Without("node")
	if p.Adapt != nil {
		filters = p.Adapt(e, filters)
	}
	if filters.Len() > 0 {
		query.Set("filters", filters.String())
	}
	var body []byte
	err := e.Call(ctx, engine.Request{Method: http.MethodPost, Path: p.Path, Query: query, Version: p.Version}, nil, &body)
	if err != nil {
		return nil, err
	}
	return rawjson.ParseObject(body)
}

// selectNodes returns the answering engines with these names or IDs, or the default of Request if refs is empty.
// There is at least one engine if the error is nil.
func selectNodes(c *state.Cluster, refs []string) ([]*engine.Engine, error) {
	if len(refs) == 0 && c.Config.RunHere {
		own, err := c.OwnEngine()
		if err != nil {
			return nil, err
		}
		return []*engine.Engine{own}, nil
	}
	if len(refs) == 0 {
		if all := c.Answering(); len(all) > 0 {
			return all, nil
		}
		return nil, state.NoHealthyNode()
	}
	var chosen []*engine.Engine
	for _, ref := range refs {
		e, err := c.Node(ref)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(chosen, e) {
			chosen = append(chosen, e)
		}
	}
	return chosen, nil
}

// addNode adds the node's name to the names under key, except for the shared ones.
func addNode(e *engine.Engine, o *rawjson.Object, key string, shared []string) error {
	var names []string
	if _, err := o.Decode(key, &names); err != nil || len(names) == 0 {
		return err
	}
	for i, name := range names {
		if !slices.Contains(shared, name) {
			names[i] = state.FullName(e, name)
		}
	}
	return o.Set(key, names)
}

// uniqueNames removes duplicates from the names under key: several engines may have removed
// objects with the same name.
func uniqueNames(response []byte, key string) ([]byte, error) {
	o, err := rawjson.ParseObject(response)
	if err != nil {
		return nil, err
	}
	var names []string
	if _, err := o.Decode(key, &names); err != nil {
		return nil, err
	}
	seen := make(map[string]bool, len(names))
	once := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		twice := seen[name]
		seen[name] = true
		return twice
	})
	if len(once) < len(names) {
		rawjson.Must(o.Set(key, once))
	}
	return o.Bytes(), nil
}
