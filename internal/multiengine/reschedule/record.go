package reschedule

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/state"
)

// ContainerRecord is what is needed to recreate a container with the policy on-node-failure when
// its engine has failed. It includes the container's environment, which may contain secrets.
type ContainerRecord struct {
	ID, SwarmID, Name string

	EngineID, EngineName, EngineAddress string
	EngineCPUs                          int // 0 in records of older releases

	Generation       int
	Created          time.Time // by the engine's clock; in a swarm, by the manager's
	Running, Started bool      // whether it is running; whether it has ever run
	// Lost is set if the engine has failed. Such an engine may then leave the discovery, because
	// its registration expires.
	Lost bool
	// Removed is set if the container's replacement was removed or stopped while its own engine did not answer.
	// It moves no more, and is stopped when its engine returns.
	Removed bool `json:",omitzero"`
	// Body is the body of the create request. It is empty until the container has been
	// inspected.
	Body json.RawMessage
	// Image is the one that the name in Body meant. It is zero if that is not known, or Body has no name.
	Image images.Pin `json:",omitzero"`
	// APIVersion and Platform are those of the create request; only set in a swarm.
	APIVersion apiversion.Version `json:",omitzero"`
	Platform   string             `json:",omitzero"`
	// Networks are the endpoint settings of the container's networks, by network name.
	Networks map[string]json.RawMessage

	seen bool // this manager has seen it in the engine's inventory
}

// Store persists records across restarts of the manager. Its methods are not called
// concurrently.
type Store interface {
	// Load returns all records.
	Load() ([]ContainerRecord, error)
	// Apply writes put and deletes the records of the container IDs in gone, atomically.
	Apply(put []ContainerRecord, gone []string) error
}

// observe copies the container's current state from the engine's inventory.
func (r *ContainerRecord) observe(c *engine.Container) {
	r.Running = c.State.Running || c.State.Restarting
	r.Started = r.Started || state.HasStarted(&c.State)
	r.Lost, r.seen = false, true
}

// update copies the container's identity and state from the inventory of a trusted engine.
func (r *ContainerRecord) update(e *engine.Engine, c *engine.Container) {
	r.ID, r.SwarmID, r.Name, r.Created = c.ID, c.Labels.Get(state.LabelSwarmID), c.Name(), c.Created
	r.Generation = state.Generation(c.Labels)
	r.observe(c)
	if len(r.Image.IDs) == 0 {
		requested, _ := images.Requested(c)
		r.Image = images.PinOf(e, c, cmp.Or(requested, c.Image))
	}
	r.EngineName, r.EngineAddress = e.Name(), e.Address().String()
	if id := e.Identity(); id != nil {
		r.EngineID, r.EngineCPUs = id.ID, id.CPUs
	}
}

// readInspect reads what is needed to recreate the container from the engine's inspect output.
func (r *ContainerRecord) readInspect(inspect []byte) error {
	o, err := rawjson.ParseObject(inspect)
	if err != nil {
		return err
	}
	body, err := o.Object("Config")
	if err != nil {
		return err
	}
	host, err := o.Object("HostConfig")
	if err != nil {
		return err
	}
	settings, err := o.Object("NetworkSettings")
	if err != nil {
		return err
	}
	if body.Len() == 0 {
		return fmt.Errorf("inspect of container %s has no Config", r.ID)
	}
	own := r.ID[:min(state.ShortIDLen, len(r.ID))]
	var hostname string
	if found, err := body.Decode("Hostname", &hostname); found && err == nil && hostname == own {
		body.Delete("Hostname") // generated from the container's ID; the new engine generates another
	}
	if entrypoint, found := body.Get("Entrypoint"); found && string(entrypoint) == "null" {
		rawjson.Must(body.Set("Entrypoint", []string{""})) // null would ask for that of the image
	}
	var networks map[string]json.RawMessage
	if _, err := settings.Decode("Networks", &networks); err != nil {
		return err
	}
	endpoints, mode, err := endpointSettings(networks, r.Networks, own, host)
	if err != nil {
		return err
	}
	if mode != "" {
		rawjson.Must(host.Set("NetworkMode", mode))
	}
	rawjson.Must(body.Set("HostConfig", host))
	r.Body, r.Networks = body.Bytes(), endpoints
	return nil
}

// endpointFields are the fields of an endpoint that a request can set. The engine determines
// the others.
var endpointFields = []string{"IPAMConfig", "Links", "Aliases", "DriverOpts", "GwPriority"}

// localNetworkID matches the IDs of networks that exist on one engine. Those of Docker's swarm
// mode are shorter.
var localNetworkID = regexp.MustCompile(`^[0-9a-f]{64}$`)

// endpointSettings reduces the endpoints in an engine's inspect output to the settings that
// were requested. If the network mode is a network ID, mode is the network's name instead,
// because a network of the same name has another ID on other engines.
//
// On networks of Docker's swarm mode, an assigned IP address looks like a requested one. If the
// replacement requested that address, it would not start while the swarm still assigns it to
// the original. For these networks, the address is therefore taken from known, the settings
// recorded so far.
func endpointSettings(shown, known map[string]json.RawMessage, own string, host *rawjson.Object) (endpoints map[string]json.RawMessage, mode string, err error) {
	if _, err := host.Decode("NetworkMode", &mode); err != nil {
		return nil, "", err
	}
	endpoints = make(map[string]json.RawMessage, len(shown))
	for name, raw := range shown {
		if name == "none" || mode == "host" || strings.HasPrefix(mode, state.ContainerMode) {
			continue
		}
		all, err := rawjson.ParseObject(raw)
		if err != nil {
			return nil, "", err
		}
		var id string
		if _, err := all.Decode("NetworkID", &id); err != nil {
			return nil, "", err
		}
		if id != "" && (mode == id || mode == id[:min(state.ShortIDLen, len(id))]) {
			mode = name
		}
		wishes := new(rawjson.Object)
		for _, key := range endpointFields {
			if value, ok := all.Get(key); ok && string(value) != "null" {
				wishes.SetRaw(key, value)
			}
		}
		if id != "" && !localNetworkID.MatchString(id) {
			wishes.Delete("IPAMConfig")
			if before, err := rawjson.ParseObject(known[name]); err == nil {
				if asked, ok := before.Get("IPAMConfig"); ok {
					wishes.SetRaw("IPAMConfig", asked)
				}
			}
		}
		var aliases []string
		if found, err := wishes.Decode("Aliases", &aliases); found && err == nil {
			rawjson.Must(wishes.Set("Aliases", slices.DeleteFunc(aliases, func(a string) bool { return a == own })))
		}
		endpoints[name] = wishes.Bytes()
	}
	return endpoints, modeFor(endpoints, mode), nil
}

// modeFor returns the network mode that creates a container on one of its networks, or on none if it has none. The
// mode that an engine shows does not change when the container is disconnected from that network.
func modeFor(endpoints map[string]json.RawMessage, mode string) string {
	_, isConnected := endpoints[networkOfMode(mode)]
	switch {
	case isConnected || mode == "host" || strings.HasPrefix(mode, state.ContainerMode):
		return mode
	case len(endpoints) == 0:
		return "none"
	}
	return slices.Min(slices.Collect(maps.Keys(endpoints)))
}

// newRecord returns the record of a container that was just created, before it has been
// inspected. sent is the body that the engine received.
func newRecord(e *engine.Engine, id string, r *create.Request, sent *rawjson.Object) ContainerRecord {
	rec := ContainerRecord{
		ID: id, SwarmID: r.SwarmID, Name: r.Name, Generation: state.Generation(r.Labels),
		EngineName: e.Name(), EngineAddress: e.Address().String(), Created: state.EngineNow(e), Image: r.Image(),
	}
	if identity := e.Identity(); identity != nil {
		rec.EngineID, rec.EngineCPUs = identity.ID, identity.CPUs
	}
	body := sent.Clone()
	if networking, err := body.Object("NetworkingConfig"); err == nil {
		_, _ = networking.Decode("EndpointsConfig", &rec.Networks) // cannot fail: it was decoded before
	}
	body.Delete("NetworkingConfig")
	rec.Body = body.Bytes()
	return rec
}
