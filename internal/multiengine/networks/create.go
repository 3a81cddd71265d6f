package networks

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// labelComposeProject is set on the networks and volumes of a Compose project.
const labelComposeProject = "com.docker.compose.project"

// networkRequest is a parsed request to create a network.
type networkRequest struct {
	body *rawjson.Object
	name string // without the node
	node string // "" for any
	// candidates are the engines to choose from; nil for all.
	candidates map[*engine.Engine]bool
}

// CreateNetwork creates a network on the node that networkNode chooses. It returns the engine's own response
// (status 201). A local network can be used on that node only, so containers that request it are placed there.
func (ns *Networks) CreateNetwork(ctx context.Context, body []byte, v apiversion.Version) ([]byte, error) {
	r, err := ns.parseNetworkRequest(body)
	if err != nil {
		return nil, err
	}
	release, err := ns.reserveNetworkName(r)
	if err != nil {
		return nil, err
	}
	defer release()
	ns.followProjectData(ctx, r)
	e, err := ns.networkNode(r)
	if err != nil {
		return nil, err
	}
	// Continue if the client disconnects; otherwise the outcome would be unknown.
	callCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	sent := r.body.Bytes()
	var answer []byte
	err = e.Call(callCtx, engine.Request{
		Method: http.MethodPost, Path: "/networks/create", Version: v,
		Header: http.Header{"Content-Type": {"application/json"}},
		Body:   bytes.NewReader(sent), Length: int64(len(sent)),
	}, nil, &answer)
	ns.cluster.RefreshInventory(ctx, "networks", e, e.RefreshNetworks)
	if err != nil {
		return nil, err
	}
	var created struct {
		ID string `json:"Id"`
	}
	if err := json.Unmarshal(answer, &created); err != nil || created.ID == "" {
		return nil, fmt.Errorf("engine %s: create returned no network ID: %s", e.Name(), answer)
	}
	if err := ns.cluster.CheckID(e, created.ID); err != nil {
		return nil, err
	}
	if spansEngines(e, created.ID) {
		ns.cluster.RefreshEach(ctx, "networks", ns.cluster.Answering(), (*engine.Engine).RefreshNetworks)
	}
	return answer, nil
}

// spansEngines reports whether e's network with this ID can exist on other engines, too.
func spansEngines(e *engine.Engine, id string) bool {
	return slices.ContainsFunc(e.Networks(), func(n *engine.Network) bool { return n.ID == id && n.Scope != localScope })
}

func (ns *Networks) parseNetworkRequest(body []byte) (*networkRequest, error) {
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	r := &networkRequest{body: o}
	if _, err := o.Decode("Name", &r.name); err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	given := r.name
	r.node, r.name = ns.cluster.SplitNode(given)
	if node, _, ok := strings.Cut(r.name, "/"); ok {
		return nil, state.Invalidf("network %s cannot be created: no node %s is known, and the slash in a name stands between node and network", given, node)
	}
	if r.name != given {
		rawjson.Must(o.Set("Name", r.name))
	}
	var configOnly bool
	if _, err := o.Decode("ConfigOnly", &configOnly); err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	if own, err := ns.cluster.OwnEngine(); err == nil && configOnly && r.node == "" {
		r.node = own.Identity().ID // its settings are those of this machine
	}
	return r, ns.resolveConfigFrom(r)
}

// resolveConfigFrom restricts the network to the engines that have the network whose
// configuration it uses.
func (ns *Networks) resolveConfigFrom(r *networkRequest) error {
	from, err := r.body.Object("ConfigFrom")
	if err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	var given string
	if _, err := from.Decode("Network", &given); err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	name, on := ns.FindLocal(given)
	if given == "" || on == nil {
		return nil // the engine returns the error, if any
	}
	r.candidates = make(map[*engine.Engine]bool, len(on))
	for _, e := range on {
		r.candidates[e] = true
	}
	rawjson.Must(from.Set("Network", name))
	rawjson.Must(r.body.Set("ConfigFrom", from))
	return nil
}

// followProjectData restricts a network of a Compose project to the engines with the data of the project's volumes.
// These outlive `compose down`, and the containers need both.
func (ns *Networks) followProjectData(ctx context.Context, r *networkRequest) {
	var labels map[string]string
	_, _ = r.body.Decode("Labels", &labels) // the engine reports fields that cannot be decoded
	project := labels[labelComposeProject]
	if project == "" || r.node != "" || r.candidates != nil || ns.cluster.Config.RunHere {
		return
	}
	volumes := map[string]bool{}
	for _, e := range ns.cluster.Engines() {
		for _, v := range e.Volumes() {
			if v.Labels[labelComposeProject] == project {
				volumes[v.Name] = true
			}
		}
	}
	withData := ns.cluster.EnginesWithData(ctx, slices.Sorted(maps.Keys(volumes)))
	if _, err := ns.cluster.PreferredEngine(withData); err == nil { // the project may no longer use these volumes
		r.candidates = withData
	}
}

// reserveNetworkName reserves a name until release is called. It fails if the name is in use.
// If the request names a node, local networks of other nodes don't conflict.
func (ns *Networks) reserveNetworkName(r *networkRequest) (release func(), err error) {
	if isBuiltin(r.name) {
		return func() {}, nil // the engine returns its own error
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for _, n := range ns.All() {
		if n.Name != r.name || r.node != "" && n.Local() && !state.IsEngine(n.engines[0], r.node) {
			continue
		}
		hint := ""
		if r.node == "" && n.Local() {
			hint = " on node " + n.engines[0].Name() + "; give NODE/" + r.name + " to create one on another node, too"
		}
		return nil, state.Errorf(errdefs.ErrConflict, "network with name %s already exists%s", r.name, hint)
	}
	if ns.creating[r.name] {
		return nil, state.Errorf(errdefs.ErrConflict, "network with name %s already exists: it is being created", r.name)
	}
	ns.creating[r.name] = true
	return func() {
		ns.mu.Lock()
		defer ns.mu.Unlock()
		delete(ns.creating, r.name)
	}, nil
}

// networkNode chooses the engine for a network: the node in its name (NODE/name), the manager's own node, or a
// healthy one by placement strategy. Constraints of containers (slots, ports, labels) don't apply to networks.
func (ns *Networks) networkNode(r *networkRequest) (*engine.Engine, error) {
	if r.node != "" {
		return ns.cluster.Node(r.node)
	}
	// Containers with bind mounts stay on the own node, and could not use the network anywhere else.
	own, err := ns.cluster.OwnEngine()
	switch {
	case r.candidates != nil && !r.candidates[own]:
	case ns.cluster.Config.RunHere:
		return own, err
	case err == nil && own.State() == engine.Healthy:
		return own, nil
	}
	return ns.cluster.PreferredEngine(r.candidates)
}
