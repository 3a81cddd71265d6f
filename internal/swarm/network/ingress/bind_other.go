//go:build !linux

package ingress

import "errors"

func (socket) setOptions(uintptr) error { return errors.ErrUnsupported }
