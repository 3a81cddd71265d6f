//go:build !linux

package docker

import "errors"

func ensureTmpfs(string) error {
	return errors.New("secrets and configs must be in memory, and skep supports no such file system on this system")
}

func canChown() bool { return true }

func setSELinuxLabel(string, string) error { return errors.ErrUnsupported }

func remountSocket(int, string) error {
	return errors.New("containers have no mount namespaces on this system")
}
