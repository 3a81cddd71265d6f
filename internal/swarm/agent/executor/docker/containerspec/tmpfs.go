package containerspec

import (
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/moby/moby/api/types/mount"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tmpfs"
)

func tmpfsOptions(o *swarmv1.Mount_TmpfsOptions) (*mount.TmpfsOptions, error) {
	if o == nil {
		return nil, nil
	}
	options, err := tmpfs.Parse(o.GetOptions())
	if err != nil {
		return nil, err
	}
	converted := &mount.TmpfsOptions{SizeBytes: o.GetSizeBytes(), Mode: fs.FileMode(o.GetMode())}
	for _, option := range options {
		if err := option.Check(); err != nil {
			return nil, err
		}
		converted.Options = append(converted.Options, option)
	}
	return converted, nil
}

// splitTmpfs returns the values of HostConfig.Mounts and HostConfig.Tmpfs. Only the latter gives a tmpfs its options on
// all engines: in Mounts, engines before API 1.46 ignore them, and later ones refuse uid and gid.
func splitTmpfs(all []mount.Mount) (mounts []mount.Mount, tmpfsByTarget map[string]string) {
	tmpfsByTarget = map[string]string{}
	for _, m := range all {
		if m.TmpfsOptions == nil || len(m.TmpfsOptions.Options) == 0 {
			mounts = append(mounts, m)
			continue
		}
		tmpfsByTarget[path.Clean(m.Target)] = formatTmpfs(m)
	}
	return mounts, tmpfsByTarget
}

// formatTmpfs returns all options of a tmpfs in the syntax of docker run --tmpfs.
func formatTmpfs(m mount.Mount) string {
	var words []string
	if m.ReadOnly {
		words = append(words, "ro")
	}
	if size := m.TmpfsOptions.SizeBytes; size != 0 {
		words = append(words, fmt.Sprintf("size=%d", size))
	}
	if mode := m.TmpfsOptions.Mode; mode != 0 {
		words = append(words, fmt.Sprintf("mode=%o", uint32(mode)))
	}
	for _, option := range m.TmpfsOptions.Options {
		words = append(words, tmpfs.Option(option).String())
	}
	return strings.Join(words, ",")
}
