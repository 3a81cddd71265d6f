//go:build unix

package ingress

import "golang.org/x/sys/unix"

func readSocket(fd uintptr, buf []byte) (int, error) { return unix.Read(int(fd), buf) }
