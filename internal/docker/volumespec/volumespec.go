// Package volumespec compares what a client asks of a volume with what it would get. Engines use an existing
// volume whatever its options, and create a local volume in place of a cluster volume. The package is PURE.
package volumespec

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
)

// Driver is a volume's driver with its options. In a request, an empty Name accepts any driver, and empty
// Options accept any options.
type Driver struct {
	Name    string
	Options map[string]string
}

func (d Driver) isLocal() bool { return d.Name == "" || d.Name == "local" }

// OnlyMounts reports whether the volume has no files of its own: it is a local volume that mounts a network
// file system, a tmpfs, a device or a directory.
func (d Driver) OnlyMounts() bool { return d.isLocal() && d.Options["device"] != "" }

// IsPlain reports whether the volume is a directory of its engine.
func (d Driver) IsPlain() bool { return d.isLocal() && !d.OnlyMounts() }

// Mismatch returns how an existing volume differs from the requested d, as words that follow "exists with",
// or "" if it does not. It never has the values of options, which may be passwords.
func (d Driver) Mismatch(existing Driver) string {
	untagged := func(plugin string) string { return strings.TrimSuffix(plugin, ":latest") }
	if d.Name != "" && untagged(d.Name) != untagged(existing.Name) {
		return fmt.Sprintf("the driver %.100s instead of %.100s", existing.Name, d.Name)
	}
	// An engine does not know the options of a plugin's volume that was created elsewhere.
	unknown := !existing.isLocal() && len(existing.Options) == 0
	if len(d.Options) == 0 || unknown {
		return ""
	}
	keys := map[string]bool{}
	for _, pair := range [][2]map[string]string{{d.Options, existing.Options}, {existing.Options, d.Options}} {
		for key, value := range pair[0] {
			if other, ok := pair[1][key]; !ok || other != value {
				keys[key] = true
			}
		}
	}
	if len(keys) == 0 {
		return ""
	}
	return fmt.Sprintf("other driver options (%.200s)", strings.Join(slices.Sorted(maps.Keys(keys)), ", "))
}

// Substitute returns the name of the volume that tasks mount in place of a volume with other options than d.
func (d Driver) Substitute(volume string) string {
	options, _ := json.Marshal(d.Options) // cannot fail, and sorts the keys
	sum := sha256.Sum256(options)
	return fmt.Sprintf("%s.skep-%x", volume, sum[:6])
}

var substituteName = regexp.MustCompile(`^(.+)\.skep-[0-9a-f]{12}$`)

// Original returns the volume that a name from [Driver.Substitute] stands for, or "" for other names.
func Original(name string) string {
	if match := substituteName.FindStringSubmatch(name); match != nil {
		return match[1]
	}
	return ""
}

// NoClusterVolumes is the reason for refusing requests about cluster volumes.
const NoClusterVolumes = "skep does not support cluster volumes (CSI): " +
	"use a local volume, a network mount such as NFS, or a volume plugin"

// CheckCreate returns an error if the body of a request to create a volume asks for a cluster volume. It
// accepts bodies that cannot be decoded.
func CheckCreate(body []byte) error {
	var request struct{ ClusterVolumeSpec any }
	_ = json.Unmarshal(body, &request) // the caller or the engine reports invalid JSON
	if request.ClusterVolumeSpec != nil {
		return errdefs.ErrNotImplemented.WithMessage(NoClusterVolumes)
	}
	return nil
}

// NoUpdates is the reason for refusing to update a volume.
const NoUpdates = "only cluster volumes (CSI) can be updated, and skep does not support them: " +
	"remove the volume and create it anew"
