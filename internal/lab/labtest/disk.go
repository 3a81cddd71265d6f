package labtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// DiskImage returns a sparse file in dir with a new file system of 1 GiB, such as ext4 or xfs. If this machine cannot
// make one, the test is skipped; with SKEP_TEST_STRICT=1 it fails.
func DiskImage(tb testing.TB, kind, dir string) string {
	tb.Helper()
	image := filepath.Join(dir, kind+".img")
	const script = `test -w /dev/loop-control && truncate -s 1G "$1" && PATH=$PATH:/usr/sbin "mkfs.$0" -q "$1"`
	if out, err := exec.CommandContext(tb.Context(), "sh", "-c", script, kind, image).CombinedOutput(); err != nil {
		lacks(tb, "this test needs root, loop devices and mkfs."+kind+", which make setup-tests installs. "+string(out))
	}
	return image
}

// Disk mounts a DiskImage until the test ends, and returns its mount point.
func Disk(tb testing.TB, kind, dir string) string {
	tb.Helper()
	point := tb.TempDir()
	Mount(tb, DiskImage(tb, kind, dir), point)
	return point
}

// Mount mounts the image of a file system at the directory point until the test ends.
func Mount(tb testing.TB, image, point string) {
	tb.Helper()
	mount := exec.CommandContext(tb.Context(), "mount", "-o", "loop", image, point)
	if out, err := mount.CombinedOutput(); err != nil {
		lacks(tb, "this machine cannot mount "+filepath.Base(image)+": "+string(out))
	}
	tb.Cleanup(func() {
		if out, err := exec.Command("umount", "--lazy", point).CombinedOutput(); err != nil { //nolint:noctx // the test is over
			tb.Errorf("umount: %v: %s", err, out)
		}
	})
}

// Program returns the path of an installed program. Without it, the test is skipped; with SKEP_TEST_STRICT=1 it fails.
func Program(tb testing.TB, name string) string {
	tb.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		lacks(tb, name+" is not installed; make setup-tests installs it")
	}
	return path
}

func lacks(tb testing.TB, what string) {
	tb.Helper()
	if os.Getenv("SKEP_TEST_STRICT") == "1" {
		tb.Fatal(what)
	}
	tb.Skip(what)
}
