//go:build !linux

package restic

import "syscall"

func processAttributes() *syscall.SysProcAttr { return nil }
