package volumestatus

// FindPath is the route that looks for paths on all nodes. It takes a POST with a JSON list of absolute paths and names
// of volumes, and returns a map from each of them to a list of [Found], with an entry for each node. It is for admins.
const FindPath = "/skep/paths"

// Found is the answer of one node about a path.
type Found struct {
	Node Node
	// Error says why there is no answer. Blind is set too if the node is up, but will never answer for paths.
	Error string `json:",omitempty"`
	Blind bool   `json:",omitempty"`
	// These are described in localvolume.Facts.
	Exists, KeepsData bool
	Token, Writer     string
	// Empty is set for a directory without entries.
	Empty bool
	// MovedFrom is the recorded path of a directory that was moved from there to this path.
	MovedFrom string `json:",omitempty"`
}

// FilesSuffix follows the route of a volume. It takes a PUT of a tar archive with files of a project, and returns
// [FilesResponse]. The query has "stack", and "node": the ID of the node that becomes the home if there is no data yet.
//
// A volume without data gets all entries, or none. In any other volume, only the supplied entries count: they replace
// and remove what earlier archives have supplied, but nothing that a container has written. Files keep the owner and
// mode that they have in the volume, unless the root of the archive is supplied too.
const FilesSuffix = "/files"

// SuppliedRecord is the PAX record that marks a supplied entry of the archive, with the value "1".
const SuppliedRecord = "SKEP.supplied"

// FilesResponse is the result of sending files to a volume.
type FilesResponse struct {
	Node Node
	// Filled is set if the volume had no data.
	Filled bool
	// Kept has up to 20 supplied files that were not written, because a container has written other content there.
	Kept []string `json:",omitempty"`
}
