package networks

import (
	"bytes"
	"context"
	"net/http"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// ConnectNetwork connects a container to a network of its node. body is the request's body,
// which contains the container's name, NODE/name or ID.
func (ns *Networks) ConnectNetwork(ctx context.Context, ref string, body []byte, v apiversion.Version) error {
	a, err := parseAttachment(body)
	if err != nil {
		return err
	}
	found, err := ns.cluster.Reachable(ctx, a.container)
	if err != nil {
		return err
	}
	n, err := ns.networkFor(ref, found)
	if err != nil {
		return err
	}
	if !n.Local() {
		if err := ns.CheckJoin(found.Engine, n.Name); err != nil {
			return err
		}
	}
	if err := ns.attach(ctx, found.Engine, n, "/connect", a, found.ID, v); err != nil {
		return err
	}
	endpoint, ok := a.body.Get("EndpointConfig")
	if !ok || string(endpoint) == "null" {
		endpoint = []byte("{}")
	}
	return ns.cfg.Attached(ctx, found, ns.requestedName(ref), endpoint)
}

// DisconnectNetwork disconnects a container from a network. With force, this also works for a
// container that its engine no longer has, to remove a stale endpoint.
func (ns *Networks) DisconnectNetwork(ctx context.Context, ref string, body []byte, v apiversion.Version) error {
	a, err := parseAttachment(body)
	if err != nil {
		return err
	}
	found, err := ns.cluster.Reachable(ctx, a.container)
	if errdefs.IsNotFound(err) && a.force {
		return ns.disconnectStale(ctx, ref, a, v)
	}
	if err != nil {
		return err
	}
	n, err := ns.networkFor(ref, found)
	if err != nil {
		return err
	}
	if err := ns.attach(ctx, found.Engine, n, "/disconnect", a, found.ID, v); err != nil {
		return err
	}
	// A node's name for a network may remove it from a record, but never adds one.
	if err := ns.cfg.Attached(ctx, found, n.Name, nil); err != nil || ns.requestedName(ref) == n.Name {
		return err
	}
	return ns.cfg.Attached(ctx, found, ns.requestedName(ref), nil)
}

// requestedName returns the name of a network as far as it follows from a client's reference and
// the swarm's state. The ID of a local network stays an ID.
func (ns *Networks) requestedName(ref string) string {
	name, _ := ns.FindLocal(ref)
	return name
}

func (ns *Networks) disconnectStale(ctx context.Context, ref string, a *attachment, v apiversion.Version) error {
	n, err := ns.network(ref)
	if err != nil {
		return err
	}
	on, err := n.answering()
	if err != nil {
		return err
	}
	_, name := ns.cluster.SplitNode(state.PlainName(a.container))
	return ns.attach(ctx, on[0], n, "/disconnect", a, name, v)
}

// attachment is the body of a connect or disconnect request.
type attachment struct {
	body      *rawjson.Object
	container string
	force     bool
}

func parseAttachment(body []byte) (*attachment, error) {
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	a := &attachment{body: o}
	if _, err := o.Decode("Container", &a.container); err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	if _, err := o.Decode("Force", &a.force); err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	if a.container == "" {
		return nil, state.Invalidf("Container is not specified: give a container's name or ID")
	}
	return a, nil
}

// networkFor returns the network that ref refers to for this container. Networks of the
// container's own node take precedence, so names that exist on every node, like bridge, are not
// ambiguous.
func (ns *Networks) networkFor(ref string, container *state.Container) (*Network, error) {
	if name := ns.swarmNetworkName(ref); name != "" {
		// No engine lists it until a container uses it.
		return &Network{Network: &engine.Network{ID: name, Name: name}}, nil
	}
	found := findNetworks(ns.All(), ref)
	near := slices.DeleteFunc(slices.Clone(found), func(n *Network) bool {
		// An engine lists a network that spans engines only while it uses it.
		return n.Local() && !n.Has(container.Engine)
	})
	if len(near) == 0 && len(found) > 0 {
		nodes := make([]string, len(found))
		for i, n := range found {
			nodes[i] = n.engines[0].Name()
		}
		return nil, state.Invalidf("network %s is on %s, but container %s is on %s: a container can only be on networks of its own node, or on those that span nodes",
			ref, state.SomeOf(nodes), container.Name(), container.Engine.Name())
	}
	return uniqueNetwork(near, ref)
}

// attach sends a connect or disconnect request to the container's engine.
func (ns *Networks) attach(ctx context.Context, to *engine.Engine, n *Network, operation string, a *attachment, container string, v apiversion.Version) error {
	rawjson.Must(a.body.Set("Container", container))
	sent := a.body.Bytes()
	callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := to.Call(callCtx, engine.Request{
		Method: http.MethodPost, Path: "/networks/" + n.id() + operation, Version: v,
		Header: http.Header{"Content-Type": {"application/json"}},
		Body:   bytes.NewReader(sent), Length: int64(len(sent)),
	}, nil, nil)
	ns.cluster.RefreshInventory(ctx, "networks", to, to.RefreshNetworks)
	if len(container) == state.FullIDLen {
		ns.cluster.Refresh(ctx, to, container)
	}
	return err
}

// RemoveNetwork removes a network from its engine. In a swarm, the name of a config-only network stands for those
// of all nodes.
func (ns *Networks) RemoveNetwork(ctx context.Context, ref string) error {
	found := ns.withoutLeftovers(ns.find(ns.All(), ref), ref)
	if len(found) > 1 && isBuiltin(found[0].Name) {
		return state.Errorf(errdefs.ErrPermissionDenied, "%s is a pre-defined network and cannot be removed", found[0].Name)
	}
	if ns.sameConfig(found) {
		return ns.removeConfigs(ctx, found)
	}
	n, err := uniqueNetwork(found, ref)
	if err != nil {
		return err
	}
	if n.Name == state.PlainName(ref) && ns.isOtherMachines(n) {
		return state.Errorf(errdefs.ErrNotFound,
			"network %s not found on this machine; to remove that of another node, name it: %s", n.Name, n.fullName())
	}
	return ns.remove(ctx, n)
}

// isOtherMachines reports whether the manager acts as one engine, and n is a local network of another.
func (ns *Networks) isOtherMachines(n *Network) bool {
	return ns.cluster.Config.RunHere && n.Local() && !slices.ContainsFunc(n.engines, ns.cluster.IsOwn)
}

func (ns *Networks) remove(ctx context.Context, n *Network) error {
	on, err := n.answering()
	if err != nil {
		return err
	}
	callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err = on[0].Call(callCtx, engine.Request{Method: http.MethodDelete, Path: "/networks/" + n.id()}, nil, nil)
	ns.cluster.RefreshEach(ctx, "networks", on, (*engine.Engine).RefreshNetworks)
	return err
}
