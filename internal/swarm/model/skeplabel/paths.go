package skeplabel

import (
	"encoding/json"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// PathList is a label in which skep deploy says what some bind mounts of a service are. Its value is a JSON list of
// their clean sources. It never names a node: only the records say where a path is.
type PathList string

const (
	// DataPaths are data of the stack, even if the service only reads them or they are single files. They are the paths
	// of a project on a node, and the paths in or around a directory that the stack writes to.
	DataPaths PathList = "skep-deploy.data-paths"
	// MachinePaths belong to the machines, and some nodes lack them. The service runs on any node that has them.
	MachinePaths PathList = "skep-deploy.machine-paths"
)

// In returns the paths in the labels of a service. It returns nil if the label is missing, invalid or too long.
func (l PathList) In(labels map[string]string) (paths []string) {
	const maxBytes = 64 << 10
	text := labels[string(l)]
	if text == "" || len(text) > maxBytes || json.Unmarshal([]byte(text), &paths) != nil {
		return nil
	}
	return paths
}

// Add adds a path to the list in the labels of a service.
func (l PathList) Add(labels map[string]string, path string) {
	paths := append(l.In(labels), path)
	slices.Sort(paths)
	text, _ := json.Marshal(slices.Compact(paths)) // it has only strings
	labels[string(l)] = string(text)
}

// The values of Data.
const (
	DataTogether = "together"
	DataSpread   = "spread"
)

// SpreadsData reports whether the data of a service is placed without regard to the other data of its stack.
func SpreadsData(service *swarmv1.Annotations) bool { return service.GetLabels()[Data] == DataSpread }
