//go:build !linux

package apiserver

import (
	"errors"
	"time"
)

// monotonicTime returns an error: there is no systemd on this system.
func monotonicTime() (time.Duration, error) { return 0, errors.ErrUnsupported }
