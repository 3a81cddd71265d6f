//go:build !unix

package ingress

import "errors"

func readSocket(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }
