package network

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/capability"
)

// checkCapabilities returns an error if this process lacks a capability that the swarm's
// networks need.
func checkCapabilities() error {
	for _, need := range []struct {
		capability int
		name       string
	}{{unix.CAP_NET_ADMIN, "CAP_NET_ADMIN"}, {unix.CAP_SYS_ADMIN, "CAP_SYS_ADMIN"}} {
		if !capability.Have(need.capability) {
			return fmt.Errorf("skep may not change this machine's network: run it as root, with %s", need.name)
		}
	}
	return nil
}

// lockDir prevents a second skep on this machine from managing the same networks.
func lockDir(dir string) (release func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(f.Close(), fmt.Errorf("another skep process manages this machine's networks (%s)", dir))
	}
	return func() { f.Close() }, nil
}
