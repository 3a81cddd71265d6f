package restic

import "syscall"

// processAttributes keep restic from the terminal, and kill it with its parent. It would take the end of its parent for
// the end of its input, and store a file that is cut.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}
