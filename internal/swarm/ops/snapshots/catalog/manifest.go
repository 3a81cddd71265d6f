package catalog

import (
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// version is that of the format of a Manifest.
const version = 1

// Manifest describes the snapshot of a stack. It is stored as JSON, so its names must not change.
type Manifest struct {
	Version int
	snapshot.Summary
	// Stacks has all stacks that the swarm was saving at that time.
	Stacks []string
	// Objects has the stack's services, the oldest first, and the networks, secrets and configs that they use. They
	// have no IDs, and refer to each other by name.
	Objects Objects
	Homes   []*Home `json:",omitempty"`
	// Images has the files with the images that no registry has, by service.
	Images map[string]string `json:",omitempty"`
	// Omitted has the volumes and paths that the services mount and the snapshot lacks, each with the reason. It has the
	// images that could not be saved, too.
	Omitted map[string]string `json:",omitempty"`
}

// Home is the data of one node at one moment.
type Home struct {
	// File is an export of Volumes. Size is its size in bytes.
	File     string
	Size     int64
	Volumes  []string
	Hostname string
}

// Objects are stored in the JSON form of protobuf.
type Objects struct{ *swarmv1.StoreSnapshot }

// MarshalJSON implements json.Marshaler.
func (o Objects) MarshalJSON() ([]byte, error) { return protojson.Marshal(o.StoreSnapshot) }

// UnmarshalJSON implements json.Unmarshaler. It refuses the fields of a newer release, which a restore would drop.
func (o *Objects) UnmarshalJSON(text []byte) error {
	o.StoreSnapshot = new(swarmv1.StoreSnapshot)
	return protojson.Unmarshal(text, o.StoreSnapshot)
}

// Clone returns a deep copy of the manifest's objects, which plans modify. It shares the rest.
func (m *Manifest) Clone() *Manifest {
	clone := *m
	clone.Objects = Objects{proto.CloneOf(m.Objects.StoreSnapshot)}
	return &clone
}
