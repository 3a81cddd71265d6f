package engine

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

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
	Labels   Labels
	State    ContainerState
	Ports    []PublishedPort
	Mounts   []Mount
	Networks []NetworkAttachment // by name
	Host     *HostConfig         // never nil
	Exposed  []string            // "80/tcp", sorted
	// Entry is the container's entry in the engine's list, with the labels and the
	// state that inspect shows, and without Names, Ports and Status.
	Entry json.RawMessage
	// Status is the entry's text, such as "Up 5 minutes". It is empty in the inventory, where it would be outdated.
	Status string
	// RawPorts is the entry's Ports; nil for none.
	RawPorts json.RawMessage

	seq        uint64 // sequence number of the request
	sum        uint64 // hash of the list entry
	listedOnly bool   // inspecting the container has failed
	oldEntry   bool   // the inspect has shown other networks than the list entry
}

// Labels are the labels of a container.
type Labels map[string]string

// Get returns the value of a label, or "".
func (l Labels) Get(key string) string { return l[key] }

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
	Health     struct {
		Status        string
		FailingStreak int
	}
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
	Annotations  map[string]string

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
	// object is the parsed entry; nil if it has a duplicate key. keepEntry modifies it.
	object *rawjson.Object
	// sum is the hash of the entry without the parts that change only with time.
	sum uint64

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

// newContainer combines a list entry with the result of inspect, which is newer and takes
// precedence. inspected is nil if there is no such result.
func newContainer(listed *listedContainer, inspected *inspectedContainer) (*Container, error) {
	listedOnly := inspected == nil
	if listedOnly {
		inspected = listed.inspected()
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
		Host:     new(inspected.HostConfig),
		Exposed:  sortedKeys(inspected.Config.ExposedPorts),

		sum:        listed.sum,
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
	c.Labels = labels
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

// inspected returns the part of an inspect that the list entry shows.
func (l *listedContainer) inspected() *inspectedContainer {
	c := &inspectedContainer{State: l.state(), HostConfig: HostConfig{NetworkMode: l.HostConfig.NetworkMode}}
	c.Config.ExposedPorts = make(map[string]struct{}, len(l.Ports))
	for _, p := range l.Ports {
		c.Config.ExposedPorts[fmt.Sprintf("%d/%s", p.PrivatePort, p.Type)] = struct{}{}
	}
	return c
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
	// As in "Up 3 seconds (health: starting)" and "Exited (137) 2 hours ago".
	_, detail, _ := strings.Cut(l.Status, "(")
	detail, _, _ = strings.Cut(detail, ")")
	if l.State == "running" {
		s.Health.Status = strings.TrimPrefix(detail, "health: ")
	} else if code, err := strconv.Atoi(detail); err == nil {
		s.ExitCode = code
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
