package localvolume

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// StandbyKind is the kind of the resources that hold a Standby, as JSON. The JSON names must not change.
const StandbyKind = "skep.standby"

// Standby is a copy of some volumes at one moment, on another node, where no container sees it.
type Standby struct {
	// ID names its directory on the node.
	ID   string `json:"id"`
	Node Node   `json:"node"`
	// Tokens has the token of each volume that it is a copy of, by name. Without entries, it only awaits its removal.
	Tokens  map[string]string `json:"tokens,omitempty"`
	Created time.Time         `json:"created"`
	// Time is the start of the last complete round, or zero. The copy has all that was written before.
	Time      time.Time `json:"time,omitzero"`
	LastRound RoundCost `json:"lastRound,omitzero"`
	// Interval is the time between two rounds that was asked for at the last one.
	Interval time.Duration `json:"interval,omitempty"`
	// Inherited is the value of Time when Node took the place of a former node with its hostname. Until a round changes
	// Time, nothing shows that Node has the files.
	Inherited time.Time `json:"inherited,omitzero"`
	// Replaced is the time at which a restore or an import has replaced data at the home, which keeps its token. Only a
	// round that began afterwards clears it. Until then the copy has the former data, and a failover would undo the restore.
	Replaced time.Time `json:"replaced,omitzero"`
	// Error says why the round after that one has failed. Unfit is the time of that failure if it is due to Node.
	Error string    `json:"error,omitempty"`
	Unfit time.Time `json:"unfit,omitzero"`
	// Images identifies the images that Node was last asked to get.
	Images string `json:"images,omitempty"`
	// ImageError says why Node lacks one of them, or cannot put a directory at its path.
	ImageError string `json:"imageError,omitempty"`
	// Installing is set once a failover has begun, until the next round. The files at its paths on Node are its own.
	Installing bool `json:"installing,omitempty"`
	// Installs counts the installations that leaders have begun. Node refuses a request with a lower count than one that
	// it has had. Otherwise the delayed request of a former leader could replace the data after the failover.
	Installs int `json:"installs,omitempty"`

	// Stopped is only for RenewStandby, which fails if a container uses one of these volumes.
	Stopped []string `json:"-"`
	// Replaces is only for InstallStandby. It describes the older copies on Node, by volume.
	Replaces map[string]Former `json:"-"`
}

// Former says what becomes of the data that a node has under a name when it gets other data there. By default, it is
// renamed after the time of its last change.
type Former struct {
	// Expendable is as in Pass.
	Expendable int64
	// Since, unless zero, is the time for the new name.
	Since time.Time
}

// Volumes returns the names of the volumes, sorted.
func (s *Standby) Volumes() []string { return slices.Sorted(maps.Keys(s.Tokens)) }

// Without returns a copy of s that lacks the volumes in tokens.
func (s *Standby) Without(tokens map[string]string) *Standby {
	rest := *s
	rest.Tokens = maps.Clone(s.Tokens)
	maps.DeleteFunc(rest.Tokens, func(name, _ string) bool { return tokens[name] != "" })
	return &rest
}

// RoundCost describes one renewal of a standby. Its fields are explained at volumestatus.Standby.
type RoundCost struct {
	Sent       int64         `json:"sent"`
	Frozen     time.Duration `json:"frozen"`
	Took       time.Duration `json:"took,omitempty"`
	NoSnapshot string        `json:"noSnapshot,omitempty"`
	Repaired   time.Time     `json:"repaired,omitzero"`
}

// Standbys is the part of Engines that works on the files of standbys.
type Standbys interface {
	// RenewStandby makes a consistent copy of the volumes of s on their home, and stores it with s.Time on s.Node. That
	// node keeps its previous copy until the new one is complete and on disk.
	RenewStandby(ctx context.Context, s *Standby, home string) (RoundCost, error)
	// InstallStandby puts the data into the volumes on s.Node, and returns its time. Data that is there stays under an
	// OlderName or an OlderPath.
	// With asOlder, the standby's own data gets such names instead. The standby itself stays.
	InstallStandby(ctx context.Context, s *Standby, asOlder bool) (time.Time, error)
	// RemoveStandby removes the files of s, if there are any.
	RemoveStandby(ctx context.Context, s *Standby) error
	// ReadLeases returns nil once a node has asked the managers for its leases, and has acted on the answer.
	ReadLeases(ctx context.Context, node string) error
}

const (
	olderInfix  = ".older-"
	olderLayout = "20060102-150405"
)

var notInNames = regexp.MustCompile(`[^a-zA-Z0-9_.-]`)

// OlderName returns the name of the volume that keeps what a volume or directory had at some time.
func OlderName(name string, at time.Time) string {
	if IsDirectory(name) {
		name = "directory" + notInNames.ReplaceAllString(name, "-")
	}
	return OlderPath(fmt.Sprintf("%.200s", name), at)
}

// OlderPath returns the path beside a directory or a file that keeps what it had at some time.
func OlderPath(path string, at time.Time) string {
	return path + olderInfix + at.UTC().Format(olderLayout)
}

// OlderSince returns the time in an OlderName, or zero for another name.
func OlderSince(name string) time.Time {
	at, _ := time.Parse(olderInfix+olderLayout, name[max(0, strings.LastIndex(name, olderInfix)):])
	return at
}
