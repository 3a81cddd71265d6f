//go:build !linux

package docker

import "errors"

func remountSocket(int, string) error {
	return errors.New("containers have no mount namespaces on this system")
}
