// Package catest creates roots and node certificates for tests.
package catest

import (
	"crypto/tls"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Root returns a new root.
func Root(tb testing.TB) *ca.Root {
	tb.Helper()
	root, err := ca.CreateRoot()
	if err != nil {
		tb.Fatal(err)
	}
	return root
}

// Identity returns the identity of a node with a certificate signed by root.
func Identity(tb testing.TB, root *ca.Root, id, cluster string, role swarmv1.NodeRole) *ca.Identity {
	tb.Helper()
	csr, key, err := ca.NewRequest()
	if err != nil {
		tb.Fatal(err)
	}
	chain, err := root.Sign(csr, ca.Subject{NodeID: id, ClusterID: cluster, Role: role}, 0)
	if err != nil {
		tb.Fatal(err)
	}
	identity, err := ca.NewIdentity(chain, key, root.Bundle())
	if err != nil {
		tb.Fatal(err)
	}
	return identity
}

// JoiningTLS returns a configuration for connections without a client certificate to managers that
// roots verify. Without roots, no server is verified.
func JoiningTLS(roots []byte) (*tls.Config, error) {
	j := &ca.Joining{}
	if len(roots) > 0 {
		if err := j.Trust(roots); err != nil {
			return nil, err
		}
	}
	return j.TLS(), nil
}
