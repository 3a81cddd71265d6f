package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/labelset"
	"github.com/skep/skep/internal/docker/rawjson"
)

// The objects of an inventory are immutable: a change replaces the object. Raw
// contains the engine's JSON.

// Container is a container as listed and inspected by an engine.
type Container struct {
	ID string
	// Names have no leading slashes. The container's own name comes first, followed by the
	// aliases created by links, as "other/alias".
	Names    []string
	Image    string // as given at create
	ImageID  string
	Created  time.Time // by the engine's clock
	Labels   labelset.Set
	State    ContainerState
	Ports    []PublishedPort
	Mounts   []Mount
	Networks []NetworkAttachment // by name
	Host     *HostConfig         // never nil; shared with other containers
	Exposed  []string            // "80/tcp", sorted
	// Entry is the container's entry in the engine's list, with the labels and the
	// state that inspect shows, and without Names, Ports and Status.
	Entry PackedEntry
	// RawPorts is the entry's Ports; nil for none.
	RawPorts json.RawMessage

	seq        uint64 // sequence number of the request
	sum        uint64 // hash of the list entry
	listedOnly bool   // inspecting the container has failed
	oldEntry   bool   // the inspect has shown other networks than the list entry
}

// Name returns the container's own name without a slash.
func (c *Container) Name() string {
	if len(c.Names) == 0 {
		return ""
	}
	return c.Names[0]
}

// OnNetwork reports whether the container is attached to the network with this name.
func (c *Container) OnNetwork(name string) bool {
	return slices.ContainsFunc(c.Networks, func(n NetworkAttachment) bool { return n.Name == name })
}

// ContainerState is the state returned by inspect.
type ContainerState struct {
	Status     string
	Running    bool
	Paused     bool
	Restarting bool
	Dead       bool
	ExitCode   int
	StartedAt  time.Time
	FinishedAt time.Time
	Health     struct{ Status string }
}

// PublishedPort is an entry of Ports in the container list.
type PublishedPort struct {
	IP          string
	PrivatePort uint16
	PublicPort  uint16
	Type        string
}

// Mount is a mounted volume or path.
type Mount struct {
	Type        string
	Name        string
	Source      string
	Destination string
	RW          bool
}

// NetworkAttachment is the connection of a container to a network.
type NetworkAttachment struct {
	Name, NetworkID string
	Connected       bool // the container has an endpoint, because it is running
}

// HostConfig contains the host configuration that placement and rescheduling need.
type HostConfig struct {
	Memory       int64
	NanoCpus     int64
	CpuShares    int64
	NetworkMode  string
	IpcMode      string
	PidMode      string
	Isolation    string
	PortBindings map[string][]PortBinding // by "80/tcp"
	VolumesFrom  []string
	Links        []string

	Devices        []struct{ PathOnHost string }
	DeviceRequests []DeviceRequest
}

// DeviceRequest is a --gpus option, or --device options with CDI names.
type DeviceRequest struct {
	Driver       string
	Count        int // -1 for all
	DeviceIDs    []string
	Capabilities [][]string
}

// DriverCDI is the driver of a DeviceRequest with CDI names.
const DriverCDI = "cdi"

// ForGPUs reports whether d is a --gpus option.
func (d DeviceRequest) ForGPUs() bool {
	gpu := slices.ContainsFunc(d.Capabilities, func(all []string) bool { return slices.Contains(all, "gpu") })
	return d.Driver != DriverCDI && (gpu || d.Driver == "nvidia")
}

// PortBinding is a host address and port, or a range "8000-8010", or "".
type PortBinding struct {
	HostIP   string `json:"HostIp"`
	HostPort string
}

// Network is a network as an engine listed it.
type Network struct {
	ID     string `json:"Id"`
	Name   string
	Driver string
	Scope  string // local, global or swarm
	Labels map[string]string
	// ConfigOnly is set if it only holds settings for other networks.
	ConfigOnly bool
	Raw        json.RawMessage `json:"-"`
}

// Volume is a volume as an engine listed it.
type Volume struct {
	Name   string
	Driver string
	Scope  string
	Labels map[string]string
	Raw    json.RawMessage `json:"-"`
}

type listedContainer struct {
	entry listEntry

	ID              string `json:"Id"`
	Names           []string
	Image           string
	ImageID         string
	Created         int64
	State, Status   string
	HostConfig      struct{ NetworkMode string }
	Labels          rawjson.StringMap
	Ports           []PublishedPort
	Mounts          []Mount
	NetworkSettings struct {
		Networks map[string]struct{ NetworkID, EndpointID string }
	}
}

type inspectedContainer struct {
	Name       string
	Created    time.Time
	State      ContainerState
	HostConfig HostConfig
	Config     struct {
		Image        string
		Labels       map[string]string
		ExposedPorts map[string]struct{}
	}
	NetworkSettings struct{ Networks map[string]struct{} }
}

func decodeListed(entry listEntry) (*listedContainer, error) {
	listed := &listedContainer{entry: entry}
	if err := json.Unmarshal(entry.raw, listed); err != nil {
		return nil, fmt.Errorf("decode listed container: %w", err)
	}
	if listed.ID == "" {
		return nil, errors.New("listed container has no Id")
	}
	return listed, nil
}

// newContainer combines a list entry with the result of inspect, which is newer and takes
// precedence. inspected is nil if inspecting the container has failed.
func newContainer(listed *listedContainer, inspected *inspectedContainer, shared *Shared) (*Container, error) {
	listedOnly := inspected == nil
	if listedOnly {
		inspected = &inspectedContainer{State: listed.state()}
	}
	c := &Container{
		ID:       listed.ID,
		Names:    containerNames(inspected.Name, listed.Names),
		Image:    listed.Image,
		ImageID:  listed.ImageID,
		Created:  time.Unix(listed.Created, 0),
		State:    inspected.State,
		Ports:    slices.Clone(listed.Ports), // drops the spare capacity left by decoding
		Mounts:   slices.Clone(listed.Mounts),
		Networks: listed.networks(),
		Host:     shared.hosts.share(inspected.HostConfig),
		Exposed:  sortedKeys(inspected.Config.ExposedPorts),

		sum:        listed.entry.sum,
		listedOnly: listedOnly,
	}
	if networks := inspected.NetworkSettings.Networks; networks != nil {
		c.oldEntry = !slices.Equal(sortedKeys(networks), sortedKeys(listed.NetworkSettings.Networks))
	}
	labels := inspected.Config.Labels
	if labels == nil {
		labels = listed.Labels
	}
	if !inspected.Created.IsZero() {
		c.Created = inspected.Created // the list has only whole seconds, which is too coarse for sorting
	}
	if err := c.keepEntry(listed, labels); err != nil {
		return nil, fmt.Errorf("keep listed container: %w", err)
	}
	c.shareStrings()
	c.Labels = shared.labels.Share(c.Entry.shareLabels(labels))
	return c, nil
}

func (l *listedContainer) networks() []NetworkAttachment {
	on := make([]NetworkAttachment, 0, len(l.NetworkSettings.Networks))
	for name, n := range l.NetworkSettings.Networks {
		on = append(on, NetworkAttachment{Name: name, NetworkID: n.NetworkID, Connected: n.EndpointID != ""})
	}
	slices.SortFunc(on, func(a, b NetworkAttachment) int { return strings.Compare(a.Name, b.Name) })
	return on
}

// state derives the state from the list entry. Its times are only approximate.
func (l *listedContainer) state() ContainerState {
	s := ContainerState{Status: l.State}
	s.Running = l.State == "running" || l.State == "paused" || l.State == "restarting"
	s.Paused = l.State == "paused"
	s.Restarting = l.State == "restarting"
	s.Dead = l.State == "dead"
	if l.State != "created" {
		s.StartedAt = time.Unix(l.Created, 0)
	}
	if !s.Running {
		s.FinishedAt = s.StartedAt
	}
	return s
}

// containerNames returns the container's own name, followed by its aliases. Engines list names
// in no particular order. The name from inspect replaces the listed one, because the container
// may have been renamed between the two requests.
func containerNames(inspected string, listed []string) []string {
	own := strings.TrimPrefix(inspected, "/")
	var aliases []string
	for _, n := range listed {
		switch n = strings.TrimPrefix(n, "/"); {
		case strings.Contains(n, "/"):
			aliases = append(aliases, n)
		case own == "":
			own = n
		}
	}
	if own == "" {
		return aliases
	}
	return append([]string{own}, aliases...)
}
