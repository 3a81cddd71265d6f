package localvolume

import (
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// HandoverKind is the kind of the resources that hold a Handover, as JSON. The JSON names must not change.
const HandoverKind = "skep.handover"

// Handover is an import or a restore. The manager that has got the request stages the data on the nodes, and then hands
// the rest over to the leader. The leader stores it, and gives each volume a Move with the same ID.
type Handover struct {
	// ID is also the attempt under which the data is staged.
	ID    string   `json:"id"`
	Kind  MoveKind `json:"kind"`
	Loads []Load   `json:"loads,omitempty"`

	// A restore replaces all services of Stacks by Services. Command repeats it.
	Stacks   []string `json:"stacks,omitempty"`
	Services []Spec   `json:"services,omitempty"`
	Command  string   `json:"command,omitempty"`
	// AssumesStop makes a check assume that the user has stopped all other services with the data. It is never stored.
	AssumesStop bool `json:"assumesStop,omitempty"`

	// The leader sets the remaining fields. Held has the IDs of the services that it has stopped.
	Phase MovePhase `json:"phase,omitempty"`
	Held  []string  `json:"held,omitempty"`
	// Ended is zero until the handover has succeeded or failed. It then stays for a while, for the request to read.
	Ended time.Time `json:"ended,omitzero"`
	// Error says why it has failed. Before its end, it says why the last attempt to finish it has.
	Error string `json:"error,omitempty"`
	// Older is Installed.Older of all loads.
	Older map[string]string `json:"older,omitempty"`
}

// Load is data that gets one home.
type Load struct {
	// Names includes the paths that are inside of others.
	Names []string `json:"names"`
	// Stack gets the data if it has no owner. It may be empty.
	Stack string `json:"stack,omitempty"`
	// Node is zero until the scheduler or a user has chosen one.
	Node Node `json:"node,omitzero"`
	// SavedOn is the hostname of the node that the data was saved from, or empty.
	SavedOn string `json:"savedOn,omitempty"`
}

// Names returns the volumes and paths of all loads, sorted.
func (h *Handover) Names() []string {
	var names []string
	for _, l := range h.Loads {
		names = append(names, l.Names...)
	}
	slices.Sort(names)
	return names
}

// NewServices returns the services of a restore. They have only a spec and anonymous volumes.
func (h *Handover) NewServices() []*swarmv1.Service {
	var all []*swarmv1.Service
	for _, s := range h.Services {
		all = append(all, s.Service)
	}
	return all
}

// Spec is a service that JSON has as protobuf, so that the fields of later releases stay.
type Spec struct{ Service *swarmv1.Service }

// MarshalJSON implements json.Marshaler.
func (s Spec) MarshalJSON() ([]byte, error) {
	encoded, err := proto.Marshal(s.Service)
	if err != nil {
		return nil, err
	}
	return json.Marshal(encoded)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Spec) UnmarshalJSON(text []byte) error {
	var encoded []byte
	if err := json.Unmarshal(text, &encoded); err != nil {
		return err
	}
	s.Service = new(swarmv1.Service)
	return proto.Unmarshal(encoded, s.Service)
}
