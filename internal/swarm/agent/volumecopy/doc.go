// Package volumecopy copies local volumes between the nodes of a swarm, and gives managers their tokens.
//
// Each node has a [Server], which works on the directories of its engine's volumes, and answers only managers. The
// leader's [Copy] reads an archive from the source and passes it to the target, without interpreting it. The
// target extracts it into a staging directory, and later exchanges that with the volume's directory in one system
// call. Staged data is known only in memory, so a restart discards it. The [Files] of a project are staged too.
//
// The package never decides which copy is current, and never changes the source.
package volumecopy

import (
	"regexp"
	"time"
)

// Prefix begins the paths of a Server, which continue with NAME/OPERATION. Nodes of earlier releases and stock
// engines answer them with 403 or 404, which a Server never does.
const Prefix = "/skep/volume-data/"

// The operations. Only opInspect and opUsage are a GET. Release 0.2.0 answers opInspect, opRetire and opFiles
// with 501.
const (
	opInspect = "inspect" // ?path= for a directory, with any NAME; returns a localdata.Data
	opRetire  = "retire"  // ?token=
	opUsage   = "usage"   // ?limit=BYTES, or ?first=1 to stop at the first file; returns a Usage
	opExport  = "export"  // returns a line with a header, and an archive; a failure is in errorTrailer
	opStage   = "stage"   // ?attempt=; takes the result of opExport
	opInstall = "install" // ?attempt=
	opDiscard = "discard" // ?attempt=, or all attempts without it
	opFiles   = "files"   // ?stack=&fill=; takes a tar archive, and returns the paths that were kept
)

const errorTrailer = "Skep-Error"

// stallTimeout is how long a copy may move no data. A machine that loses power does not close its connections.
const stallTimeout = 2 * time.Minute

// Usage is what a node reports about a volume. The fields that localvolume.Usage has too are described there.
type Usage struct {
	Exists bool
	// Measured is false if the node cannot read the volume. Only Immovable is valid then.
	Measured           bool
	Bytes, Files, Free int64
	LastChange         int64 // see archive.Size
	Immovable          string
	CannotReceive      string
	UserMapping        string
}

// header describes the volume of an archive.
type header struct {
	Labels map[string]string
	// UserMapping is the engine's userns-remap as UID.GID, or empty without one.
	UserMapping string
}

// maxHeader is the maximum size of a header in bytes.
const maxHeader = 256 << 10

var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$`)

// IsVolumeName reports whether the local driver accepts a name. No such name is a path.
func IsVolumeName(name string) bool { return volumeName.MatchString(name) }
