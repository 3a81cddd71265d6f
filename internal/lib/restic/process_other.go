//go:build !linux

package restic

import (
	"os"
	"syscall"
)

func processAttributes() *syscall.SysProcAttr { return nil }

func enlarge(*os.File) {}
