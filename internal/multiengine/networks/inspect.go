package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// InspectNetwork returns a network's details. If several engines have the network, it queries
// all of them, because each knows only its own containers.
func (ns *Networks) InspectNetwork(ctx context.Context, ref string, query url.Values, v apiversion.Version) ([]byte, error) {
	all := ns.All()
	found := ns.withoutLeftovers(ns.find(all, ref), ref)
	if scope := query.Get("scope"); scope != "" {
		found = slices.DeleteFunc(found, func(n *Network) bool { return n.Scope != scope })
	}
	n, err := uniqueNetwork(joinBuiltin(ns.preferOwnConfig(found)), ref)
	if err != nil {
		return nil, err
	}
	from, err := n.answering()
	if err != nil {
		return nil, err
	}
	replies := fanout.Ask(ctx, from, fanout.AnswerTimeout, func(ctx context.Context, e *engine.Engine) (*rawjson.Object, error) {
		var body []byte
		err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/networks/" + n.id(), Query: query, Version: v}, nil, &body)
		if err != nil {
			return nil, err
		}
		o, err := rawjson.ParseObject(body)
		if err != nil {
			return nil, fmt.Errorf("engine %s: inspect network: %w", e.Name(), err)
		}
		return o, nil
	})
	done, failed := fanout.Split(replies)
	if err := fanout.TooOld(failed); err != nil {
		return nil, err
	}
	if len(done) == 0 {
		if err := failed[0].Err; !errdefs.IsNotFound(err) {
			return nil, err
		}
		return nil, noSuchNetwork(ref) // removed concurrently
	}
	if len(failed) > 0 {
		ns.cluster.Config.Logger.Warn("some engines did not answer; their containers are missing in the network's details", "network", n.Name, "failed", fanout.Describe(failed))
	}
	merged := done[0].Value
	if len(done) > 1 {
		if err := mergeEndpoints(merged, done); err != nil {
			return nil, err
		}
	}
	if ns.cluster.Config.StandaloneSwarm && !n.everywhere {
		return merged.Bytes(), nil
	}
	names := ns.networkNames(all)
	if !ns.cluster.Config.NodeNames {
		names.asked = []string{state.PlainName(ref)} // the client may use the name in the response for further requests
	}
	rawjson.Must(merged.Set("Name", names.name(n)))
	if n.everywhere || ns.cluster.InSwarm() {
		rawjson.Must(merged.Set("Id", n.shownID()))
	}
	if n.Local() && ns.cluster.Config.NodeNames {
		rawjson.Must(merged.Set("Node", state.NodeInfoOf(n.engines[0])))
	}
	return merged.Bytes(), nil
}

// mergeEndpoints sets the containers of merged to those of all replies. An engine lists
// endpoints on other engines as "ep-ID", without a name; these are dropped if the container's
// own engine lists the endpoint.
func mergeEndpoints(merged *rawjson.Object, replies []fanout.Reply[*rawjson.Object]) error {
	type endpoint struct{ EndpointID string }
	endpoints := map[string]json.RawMessage{}
	known := map[string]bool{}
	for _, r := range replies {
		var some map[string]json.RawMessage
		if _, err := r.Value.Decode("Containers", &some); err != nil {
			return fmt.Errorf("merge network: %w", err)
		}
		for id, raw := range some {
			if _, twice := endpoints[id]; !twice {
				endpoints[id] = raw
			}
			var e endpoint
			if !remoteEndpoint(id) && json.Unmarshal(raw, &e) == nil {
				known[e.EndpointID] = true
			}
		}
	}
	for id, raw := range endpoints {
		var e endpoint
		if remoteEndpoint(id) && json.Unmarshal(raw, &e) == nil && known[e.EndpointID] {
			delete(endpoints, id)
		}
	}
	return merged.Set("Containers", endpoints)
}

func remoteEndpoint(id string) bool { return strings.HasPrefix(id, "ep-") }
