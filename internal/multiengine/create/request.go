package create

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"maps"
	"net/url"
	"slices"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
)

// Options is a create request as the client sent it.
type Options struct {
	Query        url.Values // name, platform and any other parameters for the engine
	Body         []byte
	RegistryAuth string // X-Registry-Auth, for a pull
	Version      apiversion.Version
}

// Request is a parsed and validated create request: the input for placement and the
// body to send.
type Request struct {
	Options
	state.Request
	image    string
	meaning  *images.Meaning // of image, from the start of an attempt
	pin      images.Pin      // the image that a replaced container had; may be zero
	host     engine.HostConfig
	networks []string                     // that the engine may lack, but gets from the skep daemon of its node
	drivers  map[string]volumespec.Driver // as requested, by volume
	plugins  []state.Plugin               // that only some engines have
	body     *rawjson.Object
	// namesNode is set if a network or a volume is named as NODE/name.
	namesNode bool
	// machinePart names an option that has another meaning on each machine; "" if there is none.
	machinePart string
	warnings    []string // for the response
	// reservation is that of the current attempt.
	reservation *state.Reservation
	// copyImage makes an engine that lacks the image get it from another engine instead of a
	// registry.
	copyImage bool
	// tried are the engines that were selected so far; copies of the request share the map.
	tried map[*engine.Engine]bool

	// volumesFrom has the containers of --volumes-from, in a swarm.
	volumesFrom []*state.Container
}

// Image returns the identity of the image with which the container was created.
func (r *Request) Image() images.Pin { return r.meaning.Pin() }

// PinImage makes the request ask for an image that a name has meant. A zero p changes nothing.
func (r *Request) PinImage(p images.Pin) {
	if len(p.IDs) > 0 {
		r.image, r.pin = p.Name, p
		rawjson.Must(r.body.Set("Image", p.Name))
	}
}

// Parse parses a create request. rescheduledID is the container on a failed engine
// that the new one replaces, or "".
func (cr *Creator) Parse(ctx context.Context, o Options, rescheduledID string) (*Request, error) {
	body, err := rawjson.ParseObject(o.Body)
	if err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	r := &Request{Options: o, body: body, tried: map[*engine.Engine]bool{}}
	r.Name, r.Labels, r.RescheduledID = state.PlainName(o.Query.Get("name")), map[string]string{}, rescheduledID
	var env, exposed []string
	var ports map[string]json.RawMessage
	for key, into := range map[string]any{
		"Image": &r.image, "HostConfig": &r.host, "Labels": &r.Labels, "Env": &env, "ExposedPorts": &ports,
	} {
		if _, err := body.Decode(key, into); err != nil {
			return nil, state.Invalidf("invalid JSON: %v", err)
		}
	}
	for p := range ports {
		exposed = append(exposed, p)
	}
	if r.Labels == nil {
		r.Labels = map[string]string{}
	}
	delete(r.Labels, images.LabelImage) // copied from another container
	delete(r.Labels, state.LabelOwnCopies)
	if err := state.CheckExpressionLabels(r.Labels); err != nil {
		// Standalone Swarm and earlier releases have accepted such labels, so existing containers may have them.
		if rescheduledID == "" && !cr.cluster.Config.StandaloneSwarm {
			return nil, err
		}
		r.warnings = append(r.warnings, err.Error()+"; it is ignored")
	}
	expressions, rest := state.ExtractExpressions(r.Labels, env)
	if err := r.ReadExpressions(expressions); err != nil {
		return nil, err
	}
	cr.resolveTaskAffinities(ctx, r)
	cr.cluster.AskForAffinities(ctx, &r.Request)
	if err := cr.identify(r); err != nil {
		return nil, err
	}
	rawjson.Must(body.Set("Labels", r.Labels))
	if len(rest) < len(env) {
		rawjson.Must(body.Set("Env", rest))
	}
	r.CPU, r.Memory = cr.cluster.Shares().Requested(&r.host), max(r.host.Memory, 0)
	r.GPUs = state.RequestedGPUs(&r.host)
	r.HostNetwork, r.Ports = state.RequestedPorts(&r.host, exposed)
	// skep itself starts rescheduled containers. In standalone Swarm, stopped containers kept their ports.
	r.PortsLater = rescheduledID == "" && !cr.cluster.Config.StandaloneSwarm
	if err := cr.readDependencies(ctx, r); err != nil {
		return nil, err
	}
	if err := cr.readNetworks(r); err != nil {
		return nil, err
	}
	if err := cr.restrictToNetworkConfigs(r); err != nil {
		return nil, err
	}
	if err := cr.readVersionedFields(r); err != nil {
		return nil, err
	}
	if err := cr.resolveVolumes(r); err != nil {
		return nil, err
	}
	if err := r.readDataVolumes(); err != nil {
		return nil, err
	}
	r.Volumes = append(r.Volumes, cr.cluster.RecordedVolumes(r.machineOptions().bindMounts())...)
	if err := cr.keepHome(r); err != nil {
		return nil, err
	}
	if err := cr.restrictToPlugins(r); err != nil {
		return nil, err
	}
	r.Allowed = r.Only
	return r, nil
}

// identify sets the swarm ID, which a container keeps when it is rescheduled. It keeps an ID
// given by the user unless another container has it, for example because the user copied all
// labels of that container. Otherwise the two would be treated as copies of one container.
func (cr *Creator) identify(r *Request) error {
	r.SwarmID = r.Labels[state.LabelSwarmID]
	if r.RescheduledID == "" {
		delete(r.Labels, state.LabelGeneration)
		if len(cr.cluster.WithSwarmID(r.SwarmID)) > 0 {
			r.SwarmID = ""
		}
	}
	if r.SwarmID == "" {
		id := make([]byte, 32)
		if _, err := rand.Read(id); err != nil {
			return err
		}
		r.SwarmID = hex.EncodeToString(id)
		r.Labels[state.LabelSwarmID] = r.SwarmID
	}
	return nil
}

// readNetworks restricts the container to engines that have the requested networks, as far
// as these exist on some engines only. It removes the prefix NODE/ from their names, which
// engines do not know.
func (cr *Creator) readNetworks(r *Request) error {
	host, err := r.body.Object("HostConfig")
	if err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	name, err := cr.readNetwork(r, r.host.NetworkMode)
	if err != nil {
		return err
	}
	if name != r.host.NetworkMode {
		rawjson.Must(host.Set("NetworkMode", name))
		rawjson.Must(r.body.Set("HostConfig", host))
		r.host.NetworkMode = name
	}
	networking, err := r.body.Object("NetworkingConfig")
	if err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	var endpoints map[string]json.RawMessage
	if _, err := networking.Decode("EndpointsConfig", &endpoints); err != nil {
		return state.Invalidf("invalid JSON: %v", err)
	}
	renamed := false
	for _, given := range slices.Sorted(maps.Keys(endpoints)) {
		name, err := cr.readNetwork(r, given)
		if err != nil {
			return err
		}
		if name != given {
			if _, twice := endpoints[name]; twice {
				return state.Invalidf("network %s is given twice, as %s too", name, given)
			}
			endpoints[name] = endpoints[given]
			delete(endpoints, given)
			renamed = true
		}
	}
	if renamed {
		rawjson.Must(networking.Set("EndpointsConfig", endpoints))
		rawjson.Must(r.body.Set("NetworkingConfig", networking))
	}
	return nil
}

// readNetwork handles one network for readNetworks, and returns its name for the engine.
func (cr *Creator) readNetwork(r *Request, given string) (string, error) {
	if node, _ := cr.cluster.SplitNode(given); node != "" {
		r.namesNode = true
	}
	name, on := cr.networks.FindLocal(given)
	if on != nil {
		return name, r.Restrict(on, "network "+given)
	}
	if !networks.IsPredefined(name) && !slices.Contains(r.networks, name) {
		r.networks = append(r.networks, name)
	}
	return name, nil
}

// restrictToNetworkConfigs restricts the container to engines that have the config-only networks which its
// networks of the swarm need.
func (cr *Creator) restrictToNetworkConfigs(r *Request) error {
	for _, name := range r.networks {
		config, on := cr.networks.FindConfig(name)
		if config == "" {
			continue
		}
		if err := r.Restrict(on, "the config-only network "+config+", which network "+name+" needs"); err != nil {
			return err
		}
	}
	return nil
}
