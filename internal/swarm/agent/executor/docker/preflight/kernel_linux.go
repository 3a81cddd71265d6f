package preflight

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

func kernelRelease() string {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return ""
	}
	return unix.ByteSliceToString(name.Release[:])
}

// kernelRejects reports whether the kernel knows no way to execute a file with this header. If it has an
// emulator, that starts and finds no program. The list in /proc/sys/fs/binfmt_misc would not do: emulators work
// also where it is not mounted.
func kernelRejects(ctx context.Context, header []byte) bool {
	fd, err := unix.MemfdCreate("skep-check", unix.MFD_CLOEXEC)
	if err != nil {
		return false
	}
	f := os.NewFile(uintptr(fd), "skep-check")
	defer f.Close()
	if _, err := f.Write(header); err != nil {
		return false
	}
	return errors.Is(exec.CommandContext(ctx, fmt.Sprintf("/proc/self/fd/%d", fd)).Run(), unix.ENOEXEC)
}
