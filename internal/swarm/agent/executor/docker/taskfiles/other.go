//go:build !linux

package taskfiles

import "errors"

func ensureTmpfs(string) error {
	return errors.New("secrets and configs must be in memory, and skep supports no such file system on this system")
}

func canChown() bool { return true }

// SetSELinuxLabel fails, since this system has no SELinux.
func SetSELinuxLabel(string, string) error { return errors.ErrUnsupported }
