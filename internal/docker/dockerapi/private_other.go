//go:build !unix

package dockerapi

import "net"

// listenPrivate listens on a socket with the access rights of its directory.
func listenPrivate(path string) (net.Listener, error) { return net.Listen("unix", path) }
