package users

import (
	"archive/zip"
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"time"

	"github.com/skep/skep/internal/docker/dockerhost"
)

// NewKey returns a private key in PEM, which stays with the client, and a certificate request for it in DER.
func NewKey() (key, request []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	request, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, private)
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), request, err
}

// ContextFile returns a zip archive for docker context import. key is that of NewKey.
func ContextFile(name string, issued *Issued, key []byte) ([]byte, error) {
	endpoint := map[string]any{"Host": "tcp://" + issued.Address, "SkipTLSVerify": false}
	meta, err := json.Marshal(map[string]any{
		"Name":      name,
		"Metadata":  map[string]any{"Description": dockerhost.UserDescription + name},
		"Endpoints": map[string]any{"docker": endpoint},
	})
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, file := range []struct {
		name string
		data []byte
	}{
		{"meta.json", meta},
		{"tls/docker/ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issued.CA})},
		{"tls/docker/cert.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issued.Certificate})},
		{"tls/docker/key.pem", key},
	} {
		header := &zip.FileHeader{Name: file.name, Method: zip.Deflate, Modified: time.Now()}
		header.SetMode(0o600)
		w, err := archive.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(file.data); err != nil {
			return nil, err
		}
	}
	if err := archive.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
