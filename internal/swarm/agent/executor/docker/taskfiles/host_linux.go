package taskfiles

import (
	"errors"
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/capability"
)

// ensureTmpfs mounts a tmpfs at dir, unless there is one. If the agent is not allowed to mount, a
// directory that is in memory anyway is sufficient, such as those below /run.
func ensureTmpfs(dir string) error {
	if isMountPoint(dir) && inMemory(dir) {
		return nil
	}
	err := mountTmpfs(dir)
	if err != nil && !inMemory(dir) {
		return fmt.Errorf("%s is on a disk, and a tmpfs cannot be mounted there: %w", dir, err)
	}
	return nil
}

func mountTmpfs(dir string) error {
	if !capability.Have(unix.CAP_SYS_ADMIN) {
		return unix.EPERM
	}
	// Without noexec: configs may be scripts, and a container in a user namespace cannot drop that flag.
	const flags = unix.MS_NOSUID | unix.MS_NODEV
	err := unix.Mount("skep", dir, "tmpfs", flags, "mode=0700,noswap")
	if errors.Is(err, unix.EINVAL) { // Linux before 6.4 has no noswap: files may be swapped out
		err = unix.Mount("skep", dir, "tmpfs", flags, "mode=0700")
	}
	return err
}

// canChown reports whether this process may change the owners of files.
func canChown() bool { return capability.Have(unix.CAP_CHOWN) }

// SetSELinuxLabel sets the label of a file.
func SetSELinuxLabel(path, label string) error {
	return unix.Lsetxattr(path, "security.selinux", []byte(label), 0)
}

// isMountPoint reports whether a file system is mounted at dir.
func isMountPoint(dir string) bool {
	var own, parent unix.Stat_t
	return unix.Stat(dir, &own) == nil && unix.Stat(filepath.Dir(dir), &parent) == nil && own.Dev != parent.Dev
}

func inMemory(dir string) bool {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil {
		return false
	}
	return int64(stat.Type) == unix.TMPFS_MAGIC || int64(stat.Type) == unix.RAMFS_MAGIC
}
