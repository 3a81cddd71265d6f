// Package volumecopy copies volumes, directories and files between the nodes of a swarm, and gives managers their
// tokens.
//
// Each node has a [Server], which works on the directories of its engine's volumes, and answers only managers. The
// leader's [Copy] reads an archive from the source and passes it to the target, without interpreting it. The
// target extracts it into a staging directory, and later exchanges that with the volume's directory in one system
// call. A mount point gets its new entries one by one. A restart discards all staged data but that of an import. The
// [Files] of a project are staged too.
//
// Exports and standbys have the data of one moment. On Btrfs, the writers are frozen for a snapshot. Elsewhere, there are
// passes while they run, and a last one while they are frozen.
//
// The package never decides which copy is current, and never changes the source.
package volumecopy

import (
	"context"
	"log/slog"
	"regexp"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/agent/freezer"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Prefix begins the paths of a Server, which continue with NAME/OPERATION. Stock engines
// answer them with 403 or 404, which a Server never does.
const Prefix = "/skep/volume-data/"

// The operations. Only opInspect and opUsage are a GET. The parameter tokens is a JSON map from the names of volumes to
// their tokens. The parameter inner is the same for the paths inside of these. With aside=1, the files at a path may be set aside. Managers also
// send defines=1 and reports=1, which nodes of the previous version need.
const (
	opInspect = "inspect" // ?path= for a directory, with any NAME; returns a localdata.Data
	opRetire  = "retire"  // ?token=
	opUsage   = "usage"   // ?limit=BYTES, or ?first=1 to stop at the first file; returns a Usage
	opExport  = "export"  // ?attempt=&live=&continues=; returns a line with a header, and an archive; a failure is in errorTrailer
	opStage   = "stage"   // ?attempt=&continues=&expendable=; takes the result of opExport
	opInstall = "install" // ?attempt=; returns the older copy
	opDiscard = "discard" // ?attempt=, or all attempts without it
	opFiles   = "files"   // ?stack=&fill=; takes a tar archive, and returns the paths that were kept
	opTar     = "tar"     // ?tokens=&anonymous=; returns a tar archive
	opImage   = "image"   // takes a task in protobuf
	opLeases  = "leases"  // returns the result of Config.ReadLeases

	// For all but the first, NAME is the ID of a standby.
	opRemoveLeft     = "remove-left"     // ?expendable=; returns whether the volume is gone
	opUnchanged      = "unchanged"       // ?tokens=&interval=; returns the generation that the data still is, or ""
	opStandbyConfirm = "standby-confirm" // ?tokens=&base=&time=; fails unless both copies are that generation, and whole
	opStandbyTime    = "standby-time"    // returns the time of the last round or confirmation
	opStandbyProbe   = "standby-probe"   // writes a block, and fails if the disk is broken

	// These tell a sender what its receiver has.
	opSeed         = "seed"          // ?attempt=; takes the source's Usage with its labels
	opIndex        = "index"         // ?attempt=; returns the index of the seed
	opStoreIndex   = "store-index"   // ?attempt=, or ?base=&part= for a standby; takes an index
	opKnowsBase    = "knows-base"    // ?tokens=&base=; returns whether opRound can do without a seed
	opStandbySeed  = "standby-seed"  // ?tokens=; returns the base for opRound
	opStandbyIndex = "standby-index" // ?tokens=&part=; returns the index of one volume

	// For these, NAME is the ID of a standby.
	opRound          = "round"           // ?tokens=&base=&interval=&stopped=; returns a stream, frozenTrailer and noSnapshotTrailer
	opStandbyBase    = "standby-base"    // ?tokens=; returns the base for opRound
	opStandbyCheck   = "standby-check"   // ?tokens=; fails if opStandbyInstall would lack room
	opStandbyStore   = "standby-store"   // ?tokens=&time=; takes the result of opRound, and returns the time of the last damage
	opStandbyInstall = "standby-install" // ?tokens=&older=&replaces=&installs=&reports=; returns a localvolume.Installed
	opStandbyRemove  = "standby-remove"

	// These are for imports, and for snapshots of stacks.
	opImportStage  = "import-stage"  // ?attempt=&stack=&parts=; takes a tar archive
	opImportCommit = "import-commit" // ?attempt=&parts=; returns the older copies, one on each line
	opStandbyTar   = "standby-tar"   // opTar for the standby with the ID NAME
	opRepository   = "repository"    // takes the request for Config.CheckRepository
	opOlderStage   = "older-stage"   // ?attempt=&stack=&parts=; opImportStage from the older copies that Part.From names
	opImportCheck  = "import-check"  // ?attempt=&parts=&used=; fails if opImportCommit would. With used=1, containers may run
	opRemoveTest   = "remove-test"   // ?path=&parent=; NAME is the stack of a test of a snapshot
)

// importMark begins the attempts of imports on a node, which tells them from those of moves.
const importMark = "import/"

// onPath precedes an operation of a move if that is for the directory or file in the parameter path.
const onPath = "path-"

const (
	errorTrailer      = "Skep-Error"
	warningHeader     = "Skep-Warning"
	frozenTrailer     = "Skep-Frozen"
	noSnapshotTrailer = "Skep-No-Snapshot"
)

// Config configures a Server.
type Config struct {
	// Address and Dial lead to the engine. Writable says whether managers may change it.
	Address  string
	Dial     engine.DialFunc
	Writable bool
	Freezer  *freezer.Freezer
	// RunDir is a directory in memory, for a sender's files while the disk is full. It may be empty.
	RunDir string
	// PullImage pulls the image of a task that is not assigned to this node.
	PullImage func(context.Context, *swarmv1.Task) error
	// ReadLeases is localvolume.Standbys.ReadLeases for this node.
	ReadLeases func(ctx context.Context, leaseID string) (localvolume.LeaseReport, error)
	// CheckRepository checks that this node reaches a repository of snapshots. The request has credentials.
	CheckRepository func(ctx context.Context, request []byte) error
	Logger          *slog.Logger
}

// clientTimeout is how long the client of an export or an import may move no data.
const clientTimeout = 30 * time.Minute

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
	Path, OlderBase    string
	IsBusy             bool
	Labels             map[string]string `json:",omitempty"` // only with the parameter labels=1
}

// header describes the volume of an archive.
type header struct {
	Labels map[string]string
	// UserMapping is the engine's userns-remap as UID.GID, or empty without one.
	UserMapping string
	// Live is set if containers may have written during the pass, so that another one must follow.
	Live bool
}

// maxHeader is the maximum size of a header in bytes.
const maxHeader = 256 << 10

var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$`)

// IsVolumeName reports whether the local driver accepts a name. No such name is a path.
func IsVolumeName(name string) bool { return volumeName.MatchString(name) }
