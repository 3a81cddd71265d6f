package ca

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
)

// maxPEM is the maximum size in bytes of certificates from other nodes. A bundle of a hundred
// certificates is smaller.
const maxPEM = 256 << 10

const certificateType = "CERTIFICATE"

// ParseCertificates parses a PEM bundle of one or more certificates. Other content is an error.
func ParseCertificates(bundle []byte) ([]*x509.Certificate, error) {
	if len(bundle) > maxPEM {
		return nil, fmt.Errorf("%d bytes of certificates are more than the %d that are read", len(bundle), maxPEM)
	}
	var certs []*x509.Certificate
	for rest := bytes.TrimSpace(bundle); len(rest) > 0; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return nil, errors.New("found text that is no PEM among the certificates")
		}
		rest = bytes.TrimSpace(rest)
		if block.Type != certificateType {
			return nil, fmt.Errorf("found a PEM block of type %q where a certificate was expected", block.Type)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certs = append(certs, cert)
	}
	if len(certs) == 0 {
		return nil, errors.New("found no certificate in PEM form")
	}
	return certs, nil
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateType, Bytes: der})
}

// parseKey parses the first PEM block as a private key, in any common encoding.
func parseKey(text []byte) (crypto.Signer, error) {
	if len(text) > maxPEM {
		return nil, errors.New("the private key exceeds the maximum size")
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("found no private key in PEM form")
	}
	return parseKeyDER(block.Type, block.Bytes)
}

func parseKeyDER(kind string, der []byte) (crypto.Signer, error) {
	var key any
	var err error
	switch kind {
	case "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(der)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(der)
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(der)
	default:
		return nil, fmt.Errorf("a PEM block of type %q is no readable private key", kind)
	}
	if err != nil {
		return nil, fmt.Errorf("read private key: %w", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("the private key can't sign")
	}
	return signer, nil
}

// matches reports whether a private key belongs to a certificate.
func matches(key crypto.Signer, cert *x509.Certificate) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(cert.PublicKey)
}
