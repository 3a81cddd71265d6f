package rpc_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/transport/ca"
)

// shortLived returns a worker's certificate that is valid for the given seconds, which the swarm's
// CA would not sign.
func (s *swarm) shortLived(id string, seconds int) *tls.Certificate {
	root := parse(s.t, s.root.Bundle(), x509.ParseCertificate)
	rootKey := parse(s.t, s.root.Key(), x509.ParsePKCS8PrivateKey)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		s.t.Fatal(err)
	}
	now := time.Now()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()),
		Subject:      pkix.Name{Organization: []string{"ours"}, OrganizationalUnit: []string{ca.WorkerName}, CommonName: id},
		NotBefore:    now.Add(-time.Hour),
		NotAfter:     now.Add(time.Duration(seconds) * time.Second),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, root, key.Public(), rootKey)
	if err != nil {
		s.t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func parse[T any](t *testing.T, data []byte, f func([]byte) (T, error)) T {
	t.Helper()
	block, _ := pem.Decode(data)
	v, err := f(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return v
}
