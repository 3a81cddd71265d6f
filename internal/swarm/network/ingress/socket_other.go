//go:build !unix

package ingress

import (
	"errors"
	"math"
)

func readSocket(uintptr, []byte) (int, error) { return 0, errors.ErrUnsupported }

func fileLimit() uint64 { return math.MaxUint64 }
