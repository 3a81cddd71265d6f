package state

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
)

// nodeCache caches the scheduler's view of an engine until the engine changes, so that a create
// does not read all containers of the cluster again. After a change, only the changed
// containers are read.
type nodeCache struct {
	mu   sync.Mutex
	node *placement.Node // nil if it must be rebuilt; guarded by mu, as are all fields below
	// version is incremented on each change.
	version uint64

	workloads []*placement.Workload
	sizes     []reservedSize // resources of workloads, with the same indexes
	// changed are the IDs of containers that changed since workloads was built. all is set if
	// workloads must be rebuilt completely: there were too many changes, or it was never built.
	changed []string
	all     bool

	images     []*placement.Image
	imagesFrom []*engine.Image // source of images

	// volumes records when removed containers last used their volumes, by volume name.
	volumes map[string]lastUse

	// swarm is set if the engine is a node of a swarm. The resources of tasks are then accounted
	// for by the swarm.
	swarm  bool
	shares CPUShares
	// own is the sum of the containers' resources, without those of tasks if the swarm accounts
	// for them.
	own Resources
}

// reservedSize is the CPU and memory that a container reserves, in nano-CPUs and bytes, and its GPUs.
type reservedSize struct {
	cpu, memory int64
	gpus        *GPURequest
}

// maxChanged is the number of changed containers above which all are read again.
const maxChanged = 64

// maxVolumes bounds the volumes of removed containers that are remembered.
const maxVolumes = 10_000

func newNodeCache(cfg *Config) nodeCache {
	return nodeCache{all: true, swarm: cfg.Swarm != nil, shares: CPUShares(cfg.StandaloneSwarm)}
}

// objectsChanged invalidates the cache after a change to anything but containers.
func (v *nodeCache) objectsChanged() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.node = nil
	v.version++
}

// containersChanged invalidates the cache for containers that were added, changed or removed.
func (v *nodeCache) containersChanged(put, gone []*engine.Container) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.node = nil
	v.version++
	v.recordVolumeUse(gone)
	if v.all = v.all || len(v.changed)+len(put)+len(gone) > maxChanged; v.all {
		v.changed = nil
		return
	}
	for _, some := range [][]*engine.Container{put, gone} {
		for _, c := range some {
			v.changed = append(v.changed, c.ID)
		}
	}
}

// recordVolumeUse records when removed containers last used their volumes. The caller must hold
// v.mu.
func (v *nodeCache) recordVolumeUse(gone []*engine.Container) {
	for _, c := range gone {
		for _, m := range c.Mounts {
			used := lastUseBy(c, m)
			if used.running {
				used.running, used.at = false, time.Now()
			}
			if m.Type == "volume" {
				v.recordUse(m.Name, used)
			}
		}
	}
}

// recordUse records a use of a volume, unless a later one is known. The caller must hold v.mu.
func (v *nodeCache) recordUse(name string, used lastUse) {
	if !v.volumes[name].before(used) {
		return
	}
	if v.volumes == nil || len(v.volumes) > maxVolumes { // the last use of these volumes is unknown from now on
		v.volumes = map[string]lastUse{}
	}
	v.volumes[name] = used
}

// recordWrite records that a volume was written to at a time.
func (v *nodeCache) recordWrite(name string, at time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.recordUse(name, lastUse{writes: true, at: at})
}

// lastVolumeUse returns when a removed container last used a volume, or zero if that is
// unknown.
func (v *nodeCache) lastVolumeUse(name string) lastUse {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.volumes[name]
}

// forgetVolumes drops the records of volumes that no longer exist. The caller must hold v.mu.
func (v *nodeCache) forgetVolumes(has []*engine.Volume) {
	if len(v.volumes) == 0 {
		return
	}
	kept := make(map[string]lastUse, min(len(v.volumes), len(has)))
	for _, volume := range has {
		if used, ok := v.volumes[volume.Name]; ok {
			kept[volume.Name] = used
		}
	}
	v.volumes = kept
}

// currentVersion returns the version of the latest change.
func (v *nodeCache) currentVersion() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.version
}

// Version returns a number that grows with each change of the engine's inventory.
func (m *Member) Version() uint64 { return m.view.currentVersion() }

// PlacementNode returns the scheduler's view of the engine, without reservations, or nil if the
// engine has not been reached yet. The result must not be modified.
func (m *Member) PlacementNode() *placement.Node {
	m.view.mu.Lock()
	defer m.view.mu.Unlock()
	if m.view.node == nil {
		m.view.node = m.view.build(m.Engine, m.attributes.Load())
	}
	return m.view.node
}

func (v *nodeCache) build(e *engine.Engine, at *NodeAttributes) *placement.Node {
	id := e.Identity()
	if id == nil {
		return nil
	}
	v.readContainers(e, id.CPUs)
	v.readImages(e)
	v.forgetVolumes(e.Volumes())
	node := &placement.Node{
		ID: id.ID, Name: id.Name, Labels: id.Labels,
		CPU: int64(id.CPUs) * NanoCPU, Memory: id.Memory,
		Workloads: v.workloads, Images: v.images,
	}
	v.own = Resources{}
	for i, size := range v.sizes {
		v.own.CPU += size.cpu
		v.own.Memory += size.memory
		if at != nil {
			v.own.GPUs = append(v.own.GPUs, size.gpus.held(at.GPUs)...)
		}
		if v.swarm {
			v.own.Ports = append(v.own.Ports, v.workloads[i].Ports...)
		}
	}
	node.UsedCPU, node.UsedMemory = v.own.CPU, v.own.Memory
	at.addTo(node)
	return node
}

// readContainers updates workloads. It creates new slices, because callers may still use the
// old ones.
func (v *nodeCache) readContainers(e *engine.Engine, processors int) {
	var fresh []*engine.Container
	old, oldSizes := v.workloads, v.sizes
	if v.all {
		fresh, old, oldSizes = e.Containers(), nil, nil
	} else if len(v.changed) == 0 {
		return
	}
	slices.Sort(v.changed)
	v.changed = slices.Compact(v.changed)
	for _, id := range v.changed {
		if c := e.Container(id); c != nil {
			fresh = append(fresh, c)
		}
	}
	v.workloads = make([]*placement.Workload, 0, len(old)+len(fresh))
	v.sizes = make([]reservedSize, 0, len(old)+len(fresh))
	for i, w := range old {
		if _, changed := slices.BinarySearch(v.changed, w.ID); !changed {
			v.workloads, v.sizes = append(v.workloads, w), append(v.sizes, oldSizes[i])
		}
	}
	for _, c := range fresh {
		size := reservedSize{v.shares.reserved(c.Host, processors), max(c.Host.Memory, 0), RequestedGPUs(c.Host)}
		v.workloads, v.sizes = append(v.workloads, workloadOf(c)), append(v.sizes, size)
	}
	v.all, v.changed = false, nil
}

func (v *nodeCache) readImages(e *engine.Engine) {
	from := e.Images().All
	if len(from) == len(v.imagesFrom) && (len(from) == 0 || &from[0] == &v.imagesFrom[0]) {
		return // lists of images are replaced, never modified
	}
	v.imagesFrom = from
	v.images = make([]*placement.Image, len(from))
	for i, img := range from {
		refs := make([]string, 0, len(img.RepoTags)+len(img.RepoDigests))
		v.images[i] = &placement.Image{ID: img.ID, Refs: append(append(refs, img.RepoTags...), img.RepoDigests...)}
	}
}

func workloadOf(c *engine.Container) *placement.Workload {
	w := &placement.Workload{
		ID: c.ID, Name: c.Name(), SwarmID: SwarmIDOf(c.Labels), Labels: c.Labels, Phase: phaseOf(&c.State),
	}
	if len(c.Names) > 1 {
		w.Aliases = c.Names[1:]
	}
	w.HostNetwork, w.Ports = RequestedPorts(c.Host, c.Exposed)
	if !w.HostNetwork {
		for _, p := range c.Ports {
			if p.PublicPort != 0 {
				w.Ports = append(w.Ports, placement.Port{HostIP: p.IP, First: p.PublicPort, Last: p.PublicPort, Protocol: p.Type})
			}
		}
	}
	return w
}

func phaseOf(s *engine.ContainerState) placement.Phase {
	switch {
	case s.Running || s.Restarting:
		return placement.Running
	case HasStarted(s):
		return placement.Stopped
	}
	return placement.Created
}

// RequestedPorts returns the host ports that a container requests: its published ports or, on
// the host's network, its exposed ports.
func RequestedPorts(h *engine.HostConfig, exposed []string) (hostNetwork bool, ports []placement.Port) {
	if h.NetworkMode == "host" {
		for _, e := range exposed {
			if first, last, protocol, ok := ParsePort(e); ok {
				ports = append(ports, placement.Port{First: first, Last: last, Protocol: protocol})
			}
		}
		return true, ports
	}
	for container, bindings := range h.PortBindings {
		_, protocol, ok := strings.Cut(container, "/")
		if !ok {
			protocol = "tcp"
		}
		for _, b := range bindings {
			first, last, _, ok := ParsePort(b.HostPort)
			if !ok {
				continue // no port requested, or an invalid one that the engine will reject
			}
			ports = append(ports, placement.Port{HostIP: plainIP(b.HostIP), First: first, Last: last, Protocol: strings.ToLower(protocol)})
		}
	}
	return false, ports
}

// ParsePort parses "80" or "80-90", optionally followed by a protocol such as "/tcp".
func ParsePort(s string) (first, last uint16, protocol string, ok bool) {
	ports, protocol, found := strings.Cut(s, "/")
	if !found {
		protocol = "tcp"
	}
	low, high, found := strings.Cut(ports, "-")
	if !found {
		high = low
	}
	a, err1 := strconv.ParseUint(low, 10, 16)
	b, err2 := strconv.ParseUint(high, 10, 16)
	if err1 != nil || err2 != nil || a > b {
		return 0, 0, "", false
	}
	return uint16(a), uint16(b), strings.ToLower(protocol), true
}

// plainIP normalizes an IP address so that addresses can be compared.
func plainIP(s string) string {
	if ip, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return ip.String()
	}
	return s
}
