package restic

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// processAttributes keep restic from the terminal, and kill it with its parent. It would take the end of its parent for
// the end of its input, and store a file that is cut.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// enlarge takes restic's end of a pipe. The default size is only slower.
func enlarge(pipe *os.File) { _, _ = unix.FcntlInt(pipe.Fd(), unix.F_SETPIPE_SZ, pipeSize) }
