package issuer

import (
	"bytes"
	"encoding/pem"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// bridge is the certificate of the current root, cross-signed by the previous one. While there are
// nodes that trust only the previous root, it is added to all certificates: so these nodes can still
// verify managers when they reconnect, and their own new certificates. It is taken from a
// certificate that was issued during the rotation, once per root and leadership term.
type bridge struct {
	rootCA *swarmv1.RootCA // the present root
	pem    []byte          // empty if no node needs it
}

// extend appends the bridge to a chain, unless the chain has other intermediates.
func (b *bridge) extend(chain, roots []byte) []byte {
	if len(b.pem) == 0 {
		return chain
	}
	extended := slices.Concat(chain, b.pem)
	if _, err := ca.Verify(extended, roots); err != nil {
		return chain
	}
	return extended
}

func (i *Issuer) bridgeOf(a *authority) *bridge {
	if b := i.bridge.Load(); b != nil && b.rootCA == a.rootCA {
		return b
	}
	b := &bridge{rootCA: a.rootCA, pem: findBridge(i.store.View(), a)}
	i.bridge.Store(b)
	return b
}

func findBridge(view *store.View, signer *authority) []byte {
	present, err := ca.ParseCertificates(signer.rootCA.GetCaCert())
	if err != nil {
		return nil
	}
	// Some nodes may have missed several rotations and trust a root that no bridge leads to.
	tried := map[string]bool{"": true, string(signer.rootCA.GetCaCert()): true}
	for node := range view.Nodes.All() {
		trusted := node.GetDescription().GetTlsInfo().GetTrustRoot()
		if tried[string(trusted)] {
			continue
		}
		tried[string(trusted)] = true
		for other := range view.Nodes.All() {
			if text := bridgeIn(other.GetCertificate().GetCertificate(), present[0].RawSubjectPublicKeyInfo, trusted); text != nil {
				return text
			}
		}
	}
	return nil
}

// bridgeIn returns the intermediate certificate in chain that has the given key and is signed by
// one of the roots, or nil.
func bridgeIn(chain, key, roots []byte) []byte {
	for _, rest := pem.Decode(chain); len(rest) > 0; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return nil
		}
		text := pem.EncodeToMemory(block)
		certs, err := ca.ParseCertificates(text)
		if err != nil || !bytes.Equal(certs[0].RawSubjectPublicKeyInfo, key) {
			continue
		}
		if _, err := ca.Verify(text, roots); err == nil {
			return text
		}
	}
	return nil
}
