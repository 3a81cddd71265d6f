//go:build !linux

package preflight

import "context"

func kernelRelease() string { return "" }

func kernelRejects(context.Context, []byte) bool { return false }
