package issuer

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	externalLimit  = 10 * time.Second // for each CA
	externalAnswer = 256 << 10        // bytes
)

// externalCA is a client for CAs that implement CFSSL's JSON API over HTTPS. It authenticates with
// this manager's certificate.
type externalCA struct{ client *http.Client }

// signRequest is the request of CFSSL's API.
type signRequest struct {
	Request    string          `json:"certificate_request"`
	Hosts      []string        `json:"hosts"`
	Subject    *signSubject    `json:"subject,omitempty"`
	Profile    string          `json:"profile"`
	Extensions []signExtension `json:"extensions,omitempty"`
}

type signSubject struct {
	CN    string     `json:"CN"`
	Names []signName `json:"names"`
}

type signName struct {
	O  string `json:"O,omitempty"`
	OU string `json:"OU,omitempty"`
}

type signExtension struct {
	ID       string `json:"id"`
	Critical bool   `json:"critical"`
	Value    string `json:"value"` // hex
}

type signAnswer struct {
	Success bool `json:"success"`
	Errors  []struct {
		Code    int    `json:"code"`
		Message string `json:"message"`
	} `json:"errors"`
	Result struct {
		Certificate string `json:"certificate"`
	} `json:"result"`
}

// refusedError is an error that retries can't fix.
type refusedError struct{ err error }

func (e *refusedError) Error() string { return e.err.Error() }
func (e *refusedError) Unwrap() error { return e.err }

func newExternalCA(identity *ca.Identity, roots []byte, spec *swarmv1.CAConfig) *externalCA {
	return &externalCA{client: &http.Client{
		Timeout: externalLimit,
		// Signing is rare, so no connections are kept.
		Transport: &http.Transport{TLSClientConfig: externalTLS(identity, roots, spec), DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return errors.New("the external CA redirects to another address")
		},
	}}
}

// externalTLS trusts the swarm's root, the certificates of the external CAs, and the system's
// roots.
func externalTLS(identity *ca.Identity, roots []byte, spec *swarmv1.CAConfig) *tls.Config {
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool() // there are no system roots
	}
	pool.AppendCertsFromPEM(roots)
	for _, external := range spec.GetExternalCas() {
		pool.AppendCertsFromPEM(external.GetCaCert())
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: pool,
		GetClientCertificate: identity.ClientTLS(ca.CAName).GetClientCertificate,
	}
}

func nodeRequest(csr []byte, s ca.Subject) *signRequest {
	names := s.Names()
	return &signRequest{
		Request: string(csr), Hosts: names,
		Subject: &signSubject{CN: s.NodeID, Names: []signName{{O: s.ClusterID, OU: names[0]}}},
	}
}

// sign tries the CAs one after the other.
func (e *externalCA) sign(ctx context.Context, urls []string, request *signRequest) ([]byte, error) {
	var failures []error
	final := true
	for _, url := range urls {
		cert, err := e.ask(ctx, url, request)
		if err == nil {
			return cert, nil
		}
		failures = append(failures, fmt.Errorf("external CA %s: %w", url, err))
		var refused *refusedError
		final = final && errors.As(err, &refused)
	}
	if err := errors.Join(failures...); final {
		return nil, &refusedError{err}
	} else {
		return nil, errors.New(err.Error()) // not a refusedError: one of them may sign later
	}
}

func (e *externalCA) ask(ctx context.Context, url string, request *signRequest) ([]byte, error) {
	if !strings.HasPrefix(url, "https://") {
		return nil, &refusedError{errors.New("its URL must start with https://")}
	}
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, &refusedError{err}
	}
	post.Header.Set("Content-Type", "application/json")
	response, err := e.client.Do(post)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, externalAnswer+1))
	if err != nil {
		return nil, err
	}
	if len(text) > externalAnswer {
		return nil, fmt.Errorf("its response is longer than %d bytes", externalAnswer)
	}
	var answer signAnswer
	if err := json.Unmarshal(text, &answer); err != nil {
		return nil, fmt.Errorf("its response with status %s is not JSON", response.Status)
	}
	if !answer.Success || answer.Result.Certificate == "" {
		var reasons []string
		for _, reason := range answer.Errors {
			reasons = append(reasons, reason.Message)
		}
		return nil, &refusedError{fmt.Errorf("it refuses to sign: %s", strings.Join(reasons, "; "))}
	}
	return []byte(answer.Result.Certificate), nil
}
