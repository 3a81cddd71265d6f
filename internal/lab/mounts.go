//go:build linux

package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mount is a line of /proc/self/mountinfo.
type mount struct {
	point, fstype, source string
}

func readMounts() ([]mount, error) {
	data, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("list mounts: %w", err)
	}
	return parseMounts(data)
}

// parseMounts parses mountinfo, see proc_pid_mountinfo(5): the mount point is field 5, type and
// source are the first two fields after a single "-".
func parseMounts(data []byte) ([]mount, error) {
	var mounts []mount
	for line := range bytes.Lines(data) {
		fields := strings.Fields(string(line))
		dash := slices.Index(fields, "-")
		if dash < 6 || len(fields) < dash+3 {
			return nil, fmt.Errorf("unreadable mount %q", line)
		}
		mounts = append(mounts, mount{
			point:  unescape.Replace(fields[4]),
			fstype: fields[dash+1],
			source: fields[dash+2],
		})
	}
	return mounts, nil
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// foreign returns the mounts that a new machine must unmount, last mounted first: the host's /run,
// and mounts of engines, which would otherwise be in use as long as the machine exists. A mount that
// contains the path keep is excluded.
func foreign(mounts []mount, keep string) []string {
	var points []string
	for _, m := range slices.Backward(mounts) {
		switch {
		case within(keep, m.point):
		case m.point != "/run" && within(m.point, "/run"),
			m.fstype == "nsfs",
			m.fstype == "overlay" && isContainerRoot(m.point),
			m.source == "shm" && !within(m.point, "/dev"):
			points = append(points, m.point)
		}
	}
	return points
}

// isContainerRoot distinguishes a container's overlay from those of the system, such as /usr:
// engines mount at …/merged or below …/rootfs.
func isContainerRoot(point string) bool {
	return filepath.Base(point) == "merged" || strings.Contains(point, "/rootfs")
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// mountMachine converts the mounts of this process, a copy of the host's, into those of a machine
// with the disk dir.
func mountMachine(dir, name string) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	mounts, err := readMounts()
	if err != nil {
		return err
	}
	for _, point := range foreign(mounts, dir) {
		_ = unix.Unmount(point, unix.MNT_DETACH) // on an error, the mount merely stays in use
	}
	if err := mountRun(); err != nil {
		return err
	}
	for _, path := range []string{"/etc", "/opt"} {
		if err := mountLayer(path); err != nil {
			return err
		}
	}
	for _, path := range []string{"/home", "/opt", "/srv"} {
		if err := mountDisk(filepath.Join(dir, path), path); err != nil {
			return fmt.Errorf("mount %s: %w", path, err)
		}
	}
	if err := writeEtc(dir, name); err != nil {
		return err
	}
	if err := mountSys(); err != nil {
		return err
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	// As on any machine with systemd, so that volumes can use shared propagation. It is limited to
	// this machine, which has its own peer group.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""); err != nil {
		return fmt.Errorf("share mounts in the machine: %w", err)
	}
	return nil
}

// labRun contains the upper layers of overlays, in the machine's /run.
const labRun = "/run/lab"

// mountRun mounts a new /run, without the sockets of the host's containerd, D-Bus and systemd, which
// an engine would use.
func mountRun() error {
	if err := unix.Mount("tmpfs", "/run", "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	for _, dir := range []string{"/run/docker", "/run/lock", labRun} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("fill /run: %w", err)
		}
	}
	if info, err := os.Lstat("/var/run"); err == nil && info.IsDir() {
		return bind("/run", "/var/run")
	}
	return nil
}

// mountLayer mounts a temporary overlay over a directory of the host: the machine sees the host's
// files, and its changes go to the overlay.
func mountLayer(path string) error {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	upper, work := filepath.Join(labRun, path, "upper"), filepath.Join(labRun, path, "work")
	for _, dir := range []string{upper, work} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("lay over %s: %w", path, err)
		}
	}
	options := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", path, upper, work)
	if err := unix.Mount("overlay", path, "overlay", 0, options); err != nil {
		return fmt.Errorf("lay over %s (does the kernel have overlayfs?): %w", path, err)
	}
	return nil
}

// mountDisk mounts the directory disk at path. The entries that the host has at path stay visible,
// since they may hold programs or the lab itself. An overlay would not do: it neither passes on
// unix sockets nor follows changes on the host.
func mountDisk(disk, path string) error {
	const host = labRun + "/host"
	entries, err := os.ReadDir(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := errors.Join(err, os.MkdirAll(host, 0o755), os.MkdirAll(disk, 0o755)); err != nil {
		return err
	}
	if err := errors.Join(bind(path, host), bind(disk, path)); err != nil {
		return err
	}
	for _, entry := range entries {
		err := shareEntry(filepath.Join(host, entry.Name()), filepath.Join(path, entry.Name()), entry.Type())
		if err != nil && !errors.Is(err, os.ErrNotExist) { // the host may have removed it since
			return err
		}
	}
	return unix.Unmount(host, unix.MNT_DETACH)
}

// shareEntry makes the directory, file or symbolic link from appear at to.
func shareEntry(from, to string, mode os.FileMode) error {
	_ = os.Remove(to) // the link or mount point of the last boot, if any
	switch mode {
	case os.ModeSymlink:
		target, err := os.Readlink(from)
		return errors.Join(err, os.Symlink(target, to))
	case os.ModeDir:
		return errors.Join(os.MkdirAll(to, 0o755), bind(from, to))
	default:
		return errors.Join(os.WriteFile(to, nil, 0o644), bind(from, to))
	}
}

// writeEtc configures /etc for the machine: host names, the LAN's resolver, and the engine's
// configuration. Bind-mounted files are on the machine's disk: the list of hosts grows while the
// machine runs, and engines up to 20.10 store the key for their ID in /etc/docker.
func writeEtc(dir, name string) error {
	for _, path := range []string{"/etc/hostname", "/etc/" + hostsFile, "/etc/" + resolvFile} {
		if err := os.RemoveAll(path); err != nil { // may be a link into the host's /run
			return fmt.Errorf("write %s: %w", path, err)
		}
		if err := os.WriteFile(path, []byte(name+"\n"), 0o644); err != nil {
			return fmt.Errorf("write %s: %w", path, err)
		}
	}
	if err := os.MkdirAll("/etc/docker", 0o755); err != nil {
		return fmt.Errorf("make /etc/docker: %w", err)
	}
	return errors.Join(
		bind(filepath.Join(dir, hostsFile), "/etc/"+hostsFile),
		bind(filepath.Join(dir, resolvFile), "/etc/"+resolvFile),
		bind(filepath.Join(dir, etcDocker), "/etc/docker"))
}

// mountSys mounts a /sys with the machine's network devices and the host's cgroups.
func mountSys() error {
	const cgroups, keep = "/sys/fs/cgroup", labRun + "/cgroup"
	if err := os.Mkdir(keep, 0o755); err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	if err := bind(cgroups, keep); err != nil {
		return fmt.Errorf("keep cgroups: %w", err)
	}
	if err := unix.Mount("sysfs", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /sys: %w", err)
	}
	if err := bind(keep, cgroups); err != nil {
		return fmt.Errorf("put cgroups back: %w", err)
	}
	if err := unix.Unmount(keep, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("put cgroups back: %w", err)
	}
	return nil
}

// bind mounts from, with the mounts below it, at to.
func bind(from, to string) error {
	if err := unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", from, to, err)
	}
	return nil
}
