package volumestatus

import (
	"regexp"
	"strings"
)

// StackDataPath returns the route for all data that a stack has on the nodes, also after its removal. GET returns a
// [StackData]. DELETE deletes the volumes in the parameters "volume", with their older copies. Its status is 409 while it
// has to wait for services, containers or standbys to go.
func StackDataPath(stack string) string { return "/skep/stacks/" + stack + "/data" }

// StackData is what skep down --volumes would delete, and what it would keep.
type StackData struct {
	// Items is sorted by volume.
	Items []DataItem
	// Obstacles say why the data cannot be deleted now.
	Obstacles []string `json:",omitempty"`
	// HasSnapshot is set if the swarm knows of a snapshot of the stack.
	HasSnapshot bool `json:",omitempty"`
}

// DataItem is one copy of a volume or a directory.
type DataItem struct {
	// Volume is the name of the data. Place is the name or the path of this copy.
	Volume, Place string
	Kind          DataKind
	Node          Node
	// IsUntracked is set for a volume that is not the current copy of a record, such as one of a global service.
	IsUntracked bool `json:",omitempty"`
	// HasLostWrites is that of Copy.
	HasLostWrites bool `json:",omitempty"`
	// Stays says why the copy is not deleted. It may be empty.
	Stays string `json:",omitempty"`
}

// DataKind is the kind of a DataItem.
type DataKind string

// The kinds of copies.
const (
	VolumeItem    DataKind = "volume"
	DirectoryItem DataKind = "directory"
	OlderItem     DataKind = "older copy"
	StandbyItem   DataKind = "standby"
)

var projectVolume = regexp.MustCompile(`-[0-9a-f]{8}$`)

// MayBeProjectPath reports whether a volume has a name that skep deploy gives to a directory of a stack's project.
func MayBeProjectPath(stack, volume string) bool {
	return strings.HasPrefix(volume, stack+"_") && projectVolume.MatchString(volume)
}
