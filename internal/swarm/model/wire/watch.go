package wire

import (
	"github.com/moby/moby/api/types/network"
	api "github.com/moby/moby/api/types/swarm"
)

// WatchPath is the path of a stream with all objects of the swarm and their changes. It is an extension
// of Docker's API, whose events do not cover tasks.
const WatchPath = "/skep/watch"

// WatchLine is one line of a watch; one of its fields is set. Objects are those of Docker's API, without
// what lists of many objects do not need: a swarm can have tens of thousands of tasks.
// T is the type of a task: clients decode it as a whole task.
type WatchLine[T any] struct {
	Node     *api.Node        `json:",omitempty"`
	Service  *api.Service     `json:",omitempty"`
	Task     *T               `json:",omitempty"`
	Network  *network.Network `json:",omitempty"`
	Secret   *api.Secret      `json:",omitempty"`
	Config   *api.Config      `json:",omitempty"`
	Removed  *Removal         `json:",omitempty"`
	Complete bool             `json:",omitempty"`
	// Stale becomes true when no leader answers, and false when one does again.
	Stale *bool `json:",omitempty"`
}

// Removal identifies an object that has been removed.
type Removal struct{ Type, ID string }
