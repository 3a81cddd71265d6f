package placement

import "strings"

// shortID is the minimum length of an abbreviated ID, which is also the length printed by
// `docker ps` and `docker images`.
const shortID = 12

// Node is a snapshot of an engine. It is immutable: neither the caller nor this package modifies
// it, or anything it refers to, after the first call of [Policy.Best].
type Node struct {
	ID, Name string
	Health   int               // from 0 (must not be used) to 100
	Labels   map[string]string // the engine's labels and the built-ins: storagedriver, kernelversion, operatingsystem, ostype, ...

	CPU                 int64 // capacity in nano-CPUs, before overcommit
	Memory              int64 // capacity in bytes, before overcommit
	UsedCPU, UsedMemory int64 // nano-CPUs and bytes reserved by Workloads

	Workloads []*Workload // containers that exist, running or not, and those being created
	Tasks     int         // the number of containers of a swarm's tasks, which are not in Workloads
	Images    []*Image
	// Others holds the host ports used by anything other than containers. It does not count as a
	// container; nil if there are none.
	Others *Workload
}

// Tasks are the containers of a swarm's tasks, by the IDs of their nodes.
type Tasks map[string][]*Workload

func (n *Node) containers() int { return len(n.Workloads) + n.Tasks }

// portHolders iterates over everything that may use host ports.
func (n *Node) portHolders(yield func(*Workload) bool) {
	for _, w := range n.Workloads {
		if !yield(w) {
			return
		}
	}
	if n.Others != nil {
		yield(n.Others)
	}
}

// Workload is a container that exists on a node or is being created there. Unknown fields, such
// as the ID during creation, are empty.
type Workload struct {
	ID, Name, SwarmID string
	Aliases           []string // other names it is known by on its node
	Labels            Labels   // nil for none

	// Ports are the requested or allocated host ports; with HostNetwork, the exposed ports. A
	// range counts as the port allocated from it, if that is listed, too. Otherwise it counts as
	// the lowest free port of the range, because the engine will choose that one.
	Ports       []Port
	HostNetwork bool
	Phase       Phase
}

// Labels are the labels of a container. Get returns "" for one that is not set.
type Labels interface{ Get(key string) string }

// LabelMap is a map as Labels.
type LabelMap map[string]string

// Get implements Labels.
func (m LabelMap) Get(key string) string { return m[key] }

// Label returns the value of a label, or "".
func (w *Workload) Label(key string) string {
	if w.Labels == nil {
		return ""
	}
	return w.Labels.Get(key)
}

// Phase is the state of a container with regard to its ports, which an engine allocates when the
// container starts, not when it is created.
type Phase int8

const (
	Running Phase = iota // its ports are allocated
	Created              // has never run, but may start at any time
	Stopped              // needs its ports again when it restarts
)

// Image is an image on a node.
type Image struct {
	ID   string   // sha256:...
	Refs []string // familiar names with tag or digest: busybox:latest, reg.example/a/b@sha256:...
}

// holds reports whether ref identifies a container on the node: by ID or swarm ID, either
// complete, abbreviated to at least 12 characters, or as any unique prefix; by name or alias; or
// by NODE/name. A leading slash is ignored.
func (n *Node) holds(ref string) bool {
	ref = strings.TrimPrefix(ref, "/")
	if ref == "" {
		return false
	}
	local, qualified := n.localName(ref)
	starts := 0
	for _, w := range n.Workloads {
		if w.hasID(ref) || w.named(ref) || qualified && w.named(local) {
			return true
		}
		if strings.HasPrefix(w.ID, ref) || strings.HasPrefix(w.SwarmID, ref) {
			starts++
		}
	}
	return starts == 1
}

// localName removes this node's name or ID from a NODE/name reference.
func (n *Node) localName(ref string) (name string, qualified bool) {
	node, name, ok := strings.Cut(ref, "/")
	return name, ok && node != "" && (node == n.Name || node == n.ID)
}

func (w *Workload) hasID(ref string) bool {
	return isID(w.ID, ref) || isID(w.SwarmID, ref)
}

// named reports whether want, which has no leading slash, is a name of the container.
func (w *Workload) named(want string) bool {
	if want == "" {
		return false
	}
	if strings.TrimPrefix(w.Name, "/") == want {
		return true
	}
	for _, alias := range w.Aliases {
		if strings.TrimPrefix(alias, "/") == want {
			return true
		}
	}
	return false
}

// isID reports whether ref equals id or is a sufficiently long prefix of it.
func isID(id, ref string) bool {
	return id != "" && (id == ref || len(ref) >= shortID && strings.HasPrefix(id, ref))
}
