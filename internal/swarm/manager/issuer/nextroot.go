package issuer

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"net"
	"net/url"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// minRootValidity is the least remaining validity of a root certificate that a user provides.
const minRootValidity = 365 * 24 * time.Hour

// NextRoot returns the cluster's RootCA after an update of its spec: unchanged, or with a rotation
// that was started, changed or ended. c is the cluster before the update. It may connect to
// external CAs, so it must be called outside of transactions. Its errors are for the user and have
// gRPC codes.
func NextRoot(ctx context.Context, c *swarmv1.Cluster, spec *swarmv1.ClusterSpec, identity *ca.Identity) (*swarmv1.RootCA, error) {
	n := &nextRoot{current: c.GetRootCa(), spec: spec.GetCaConfig(), identity: identity}
	forced := n.spec.GetForceRotate() != n.current.GetLastForcedRotation()
	root, err := n.decide(ctx, forced)
	if err != nil {
		return nil, err
	}
	if forced {
		root = with(root, func(r *swarmv1.RootCA) { r.LastForcedRotation = n.spec.GetForceRotate() })
	}
	return root, nil
}

type nextRoot struct {
	current  *swarmv1.RootCA
	spec     *swarmv1.CAConfig
	identity *ca.Identity
}

func (n *nextRoot) decide(ctx context.Context, forced bool) (*swarmv1.RootCA, error) {
	cert, key := n.spec.GetSigningCaCert(), n.spec.GetSigningCaKey()
	switch {
	case len(cert) == 0 && len(key) > 0:
		return nil, invalid("the key of a root certificate was given without the certificate: give both")
	case len(cert) > 0:
		return n.provided(ctx, cert, key)
	case forced:
		root, err := ca.CreateRoot()
		if err != nil {
			return nil, err
		}
		return n.rotate(ctx, root.Bundle(), root.Key())
	}
	// The root is unchanged, but there must still be a way to sign certificates.
	signing, signingKey := n.current.GetCaCert(), n.current.GetCaKey()
	if next := n.current.GetRootRotation(); next != nil {
		signing, signingKey = next.GetCaCert(), next.GetCaKey()
	}
	if len(signingKey) == 0 && len(urlsFor(n.spec, signing, n.current.GetCaCert())) == 0 {
		return nil, invalid("the external CA of the swarm's root certificate can't be removed, because only it has the key: rotate the root certificate in the same update")
	}
	return n.current, nil
}

// provided handles a root certificate that the user has provided.
func (n *nextRoot) provided(ctx context.Context, cert, key []byte) (*swarmv1.RootCA, error) {
	if err := checkProvided(cert, key); err != nil {
		return nil, err
	}
	if len(key) == 0 {
		if err := n.checkExternalCAs(ctx, urlsFor(n.spec, cert, n.current.GetCaCert())); err != nil {
			return nil, err
		}
	}
	if sameCertificates(cert, n.current.GetCaCert()) {
		// Back to the root that all nodes still trust. Nodes with new certificates are moved back.
		return with(n.current, func(r *swarmv1.RootCA) { r.CaKey, r.RootRotation = key, nil }), nil
	}
	if next := n.current.GetRootRotation(); next != nil && sameCertificates(cert, next.GetCaCert()) {
		return with(n.current, func(r *swarmv1.RootCA) {
			r.RootRotation = &swarmv1.RootRotation{CaCert: next.GetCaCert(), CaKey: key, CrossSignedCaCert: next.GetCrossSignedCaCert()}
		}), nil
	}
	return n.rotate(ctx, cert, key)
}

func checkProvided(cert, key []byte) error {
	certs, err := ca.ParseCertificates(cert)
	if err != nil {
		return invalid("the root certificate can't be read: %v", err)
	}
	if len(certs) != 1 {
		return invalid("exactly one root certificate is needed, not %d", len(certs))
	}
	if _, err := ca.LoadRoot(cert, nil, key, nil); err != nil {
		return invalid("%v", err)
	}
	if err := certs[0].CheckSignatureFrom(certs[0]); err != nil {
		return invalid("the certificate is not self-signed: %v", err)
	}
	if time.Until(certs[0].NotAfter) < minRootValidity {
		return invalid("the root certificate expires on %s: provide one that is valid for at least a year", certs[0].NotAfter.Format(time.DateOnly))
	}
	return nil
}

// checkExternalCAs checks that one of the external CAs is reachable, before the swarm depends on it.
func (n *nextRoot) checkExternalCAs(ctx context.Context, urls []string) error {
	if len(urls) == 0 {
		return invalid("the root certificate was given without its key, and no external CA is set for it: provide the key, or --external-ca with this certificate")
	}
	var failures []error
	for _, text := range urls {
		err := n.connect(ctx, text)
		if err == nil {
			return nil
		}
		failures = append(failures, err)
	}
	return invalid("no external CA can be reached: %v", errors.Join(failures...))
}

func (n *nextRoot) connect(ctx context.Context, text string) error {
	target, err := url.Parse(text)
	if err != nil {
		return err
	}
	if target.Scheme != "https" || target.Host == "" {
		return invalid("the URL %q doesn't begin with https:// and a host", text)
	}
	port := target.Port()
	if port == "" {
		port = "443"
	}
	ctx, cancel := context.WithTimeout(ctx, externalLimit)
	defer cancel()
	dialer := &tls.Dialer{Config: externalTLS(n.identity, n.current.GetCaCert(), n.spec)}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(target.Hostname(), port))
	if err != nil {
		return err
	}
	return conn.Close()
}

// rotate starts a rotation: nodes keep trusting the old root, which cross-signs the new one, until
// all have certificates of the new one.
func (n *nextRoot) rotate(ctx context.Context, cert, key []byte) (*swarmv1.RootCA, error) {
	next, err := ca.LoadRoot(cert, nil, key, nil)
	if err != nil {
		return nil, invalid("%v", err)
	}
	before, err := ca.ParseCertificates(n.current.GetCaCert())
	if err != nil {
		return nil, err
	}
	after, err := ca.ParseCertificates(cert)
	if err != nil {
		return nil, err
	}
	if bytes.Equal(before[0].RawSubjectPublicKeyInfo, after[0].RawSubjectPublicKeyInfo) {
		return nil, invalid("the new root certificate has the same key as the current one: a rotation needs a new key")
	}
	var cross []byte
	switch {
	case len(n.current.GetCaKey()) > 0:
		old, err := ca.LoadRoot(n.current.GetCaCert(), nil, n.current.GetCaKey(), nil)
		if err != nil {
			return nil, err
		}
		if cross, err = old.CrossSign(next); err != nil {
			return nil, err
		}
	case len(key) == 0:
		return nil, invalid("the swarm can't switch directly from one external CA to another: rotate to a root certificate with a key first")
	default:
		if cross, err = n.crossSignRemotely(ctx, next, after[0]); err != nil {
			return nil, err
		}
	}
	return with(n.current, func(r *swarmv1.RootCA) {
		r.RootRotation = &swarmv1.RootRotation{CaCert: cert, CaKey: key, CrossSignedCaCert: cross}
		// The tokens were stored with the old key, and would get certificates of the new root.
		r.JoinTokens = newTokens(r.GetCaCert())
	}), nil
}

// crossSignRemotely requests a cross-signed certificate for the new root from the external CA of
// the old one, whose profile "CA" must issue CA certificates.
func (n *nextRoot) crossSignRemotely(ctx context.Context, next *ca.Root, cert *x509.Certificate) ([]byte, error) {
	csr, err := next.Request()
	if err != nil {
		return nil, err
	}
	request := &signRequest{
		Request: string(csr), Hosts: []string{}, Profile: "CA",
		Subject: &signSubject{CN: cert.Subject.CommonName, Names: []signName{}},
	}
	for _, e := range cert.Extensions {
		if e.Id.String() == basicConstraints {
			request.Extensions = append(request.Extensions, signExtension{ID: basicConstraints, Critical: e.Critical, Value: hex.EncodeToString(e.Value)})
		}
	}
	// The CAs of the current root, both from before and from the new spec.
	urls := urlsFor(n.spec, n.current.GetCaCert(), n.current.GetCaCert())
	signed, err := newExternalCA(n.identity, n.current.GetCaCert(), n.spec).sign(ctx, urls, request)
	if err != nil || len(urls) == 0 {
		return nil, status.Errorf(codes.FailedPrecondition, "the external CA of the current root certificate must cross-sign the new one, but has not: %v", err)
	}
	block, _ := pem.Decode(signed)
	if block == nil {
		return nil, status.Error(codes.FailedPrecondition, "the external CA has not returned a certificate for the new root")
	}
	cross := pem.EncodeToMemory(block)
	if _, err := ca.LoadRoot(n.current.GetCaCert(), next.Bundle(), next.Key(), cross); err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "the external CA has returned an unusable certificate for the new root: its profile \"CA\" must issue CA certificates: %v", err)
	}
	return cross, nil
}

const basicConstraints = "2.5.29.19"

// with returns a changed copy, because stored objects are immutable.
func with(r *swarmv1.RootCA, change func(*swarmv1.RootCA)) *swarmv1.RootCA {
	next := &swarmv1.RootCA{
		CaKey: r.GetCaKey(), CaCert: r.GetCaCert(), CaCertHash: r.GetCaCertHash(), JoinTokens: r.GetJoinTokens(),
		RootRotation: r.GetRootRotation(), LastForcedRotation: r.GetLastForcedRotation(),
	}
	change(next)
	return next
}

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}
