package ca_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/transport/ca"
)

// hugeKey is an RSA key of many primes, which is fast to generate at any size.
type hugeKey struct{ n, d *big.Int }

func newHugeKey(t *testing.T, bits int) hugeKey {
	t.Helper()
	key := hugeKey{n: big.NewInt(1)}
	one, phi, e := big.NewInt(1), big.NewInt(1), big.NewInt(65537)
	for key.n.BitLen() <= bits {
		p := must(rand.Prime(rand.Reader, 512))(t)
		less := new(big.Int).Sub(p, one)
		if new(big.Int).Mod(less, e).Sign() == 0 {
			continue // has no inverse
		}
		key.n, phi = new(big.Int).Mul(key.n, p), phi.Mul(phi, less)
	}
	key.d = new(big.Int).ModInverse(e, phi)
	return key
}

func (k hugeKey) Public() crypto.PublicKey { return &rsa.PublicKey{N: k.n, E: 65537} }

// Sign pads as PKCS #1 1.5 does for SHA-256 (RFC 8017, section 9.2).
func (k hugeKey) Sign(_ io.Reader, digest []byte, _ crypto.SignerOpts) ([]byte, error) {
	size := (k.n.BitLen() + 7) / 8
	info := append([]byte{0x30, 0x31, 0x30, 0x0d, 0x06, 0x09, 0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02, 0x01, 0x05, 0x00, 0x04, 0x20}, digest...)
	padded := append([]byte{0, 1}, strings.Repeat("\xff", size-len(info)-3)...)
	padded = append(append(padded, 0), info...)
	return new(big.Int).Exp(new(big.Int).SetBytes(padded), k.d, k.n).FillBytes(make([]byte, size)), nil
}

// Every client that reaches a manager can send requests, so they must be cheap to reject.
func TestParseRequest_rejectsOversizedKeys(t *testing.T) {
	der := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, newHugeKey(t, 8192)))(t)
	if _, err := ca.ParseRequest(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})); err == nil {
		t.Error("ParseRequest accepted a key that is too large for TLS")
	}
	csr, _, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ca.ParseRequest(append(csr, strings.Repeat("\n", 16<<10)...)); err == nil {
		t.Error("ParseRequest accepted an oversized request")
	}
}
