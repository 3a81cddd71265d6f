//go:build unix

package registrylogin

import (
	"os/exec"
	"syscall"
)

// killGroupOnCancel makes the end of a command's context kill its children, too: many helpers are scripts.
func killGroupOnCancel(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
