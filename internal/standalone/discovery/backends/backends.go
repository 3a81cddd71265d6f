// Package backends opens discovery backends by URL. It is the only package that depends on all of
// them: to add one, write a package and add a row to the table.
package backends

import (
	"fmt"
	"strings"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/file"
	"github.com/skep/skep/internal/standalone/discovery/kv"
	"github.com/skep/skep/internal/standalone/discovery/nodes"
	"github.com/skep/skep/internal/standalone/discovery/token"
	"github.com/skep/skep/internal/standalone/kvstore/stores"
)

// row is one backend; open gets the part of the URL after "scheme://".
type row struct {
	scheme string
	open   func(rest string, opts discovery.Options) (discovery.Backend, error)
}

// table lists the backends in the order in which errors name them.
func table() []row {
	return []row{
		{"nodes", openNodes},
		{"file", openFile},
		{"token", openToken},
		{"etcd", openStore("etcd")},
		{"consul", openStore("consul")},
		{"zk", openStore("zk")},
	}
}

func openNodes(list string, _ discovery.Options) (discovery.Backend, error) {
	return result(nodes.New(list))
}

func openFile(path string, opts discovery.Options) (discovery.Backend, error) {
	return result(file.New(path, opts))
}

func openToken(rest string, opts discovery.Options) (discovery.Backend, error) {
	return result(token.New(rest, opts))
}

// openStore returns a function that opens discovery in a key-value store. It validates the URL;
// connections are opened on demand.
func openStore(scheme string) func(rest string, opts discovery.Options) (discovery.Backend, error) {
	return func(rest string, opts discovery.Options) (discovery.Backend, error) {
		open, prefix, err := stores.Opener(scheme, rest, opts.Opts, opts.Logger)
		if err != nil {
			return nil, err
		}
		return result(kv.New(open, prefix, opts))
	}
}

// result avoids a non-nil Backend that contains a nil pointer.
func result[B discovery.Backend](b B, err error) (discovery.Backend, error) {
	if err != nil {
		return nil, err
	}
	return b, nil
}

// New returns the backend for a URL, "scheme://rest". URLs without a scheme, or with the scheme of
// an engine address (tcp:// or unix://), are lists for the nodes backend.
func New(url string, opts discovery.Options) (discovery.Backend, error) {
	scheme, rest := split(url)
	var known []string
	for _, r := range table() {
		if r.scheme == scheme {
			return r.open(rest, opts)
		}
		known = append(known, r.scheme+"://")
	}
	return nil, fmt.Errorf("discovery service not supported: %q; skep knows %s, and comma-separated addresses",
		scheme+"://", strings.Join(known, ", "))
}

func split(url string) (scheme, rest string) {
	scheme, rest, found := strings.Cut(url, "://")
	switch {
	case !found, scheme == "tcp", scheme == "unix",
		// A list may contain a URL, as in "10.0.0.1:2375,unix:///run/docker.sock".
		strings.ContainsAny(scheme, ":,[/"):
		return "nodes", url
	}
	return scheme, rest
}
