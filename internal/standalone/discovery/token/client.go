package token

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/standalone/discovery"
)

const (
	// callTimeout bounds one request, including the connection and the response.
	callTimeout = 10 * time.Second
	// maxResponse is the maximum size of a list in bytes: the maximum number of addresses of maximum
	// length.
	maxResponse = discovery.MaxEntries * 272
	// maxErrorText is the maximum length of a hub's error text that is reported.
	maxErrorText = 300
)

// hub is the client of one hub. Its errors contain the hub's address, but never the token.
type hub struct {
	base   *url.URL
	client *http.Client
}

func newHub(base *url.URL, opts map[string]string) (*hub, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if file := opts[CAOption]; file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", CAOption, err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s: %s contains no PEM certificate", CAOption, file)
		}
	}
	return &hub{base: base, client: &http.Client{
		Timeout: callTimeout,
		// A redirect could leak the token, over plaintext or to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy:                  http.ProxyFromEnvironment,
			DialContext:            (&net.Dialer{Timeout: callTimeout}).DialContext,
			TLSClientConfig:        config,
			ForceAttemptHTTP2:      true,
			MaxIdleConns:           2,
			MaxConnsPerHost:        4,
			MaxResponseHeaderBytes: 16 << 10,
			// Requests are a heartbeat apart; after that time, idle connections would often be
			// broken.
			IdleConnTimeout: 5 * time.Second,
		},
	}}, nil
}

// close closes idle connections; the next call opens a new one.
func (h *hub) close() { h.client.CloseIdleConnections() }

// call sends a request and returns the response body, or an error for an unsuccessful status.
func (h *hub) call(ctx context.Context, method string, at *url.URL, body string, header http.Header) (status int, answer []byte, answerHeader http.Header, err error) {
	req, err := http.NewRequestWithContext(ctx, method, at.String(), strings.NewReader(body))
	if err != nil {
		return 0, nil, nil, h.wrapError(err)
	}
	maps.Copy(req.Header, header)
	resp, err := h.client.Do(req)
	if err != nil {
		return 0, nil, nil, h.wrapError(err)
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	switch {
	case err != nil:
		return 0, nil, nil, h.wrapError(err)
	case len(answer) > maxResponse:
		return 0, nil, nil, h.wrapError(fmt.Errorf("the response is longer than %d bytes", maxResponse))
	case resp.StatusCode/100 != 2 && resp.StatusCode != http.StatusNotModified:
		return resp.StatusCode, nil, nil, h.wrapError(statusError(resp, answer))
	}
	return resp.StatusCode, answer, resp.Header, nil
}

// wrapError removes the URL, which contains the token, from errors of the HTTP client.
func (h *hub) wrapError(err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) {
		err = withURL.Err
	}
	return fmt.Errorf("hub %s: %w", h.base, err)
}

func statusError(resp *http.Response, body []byte) error {
	var kind error
	switch {
	case resp.StatusCode == http.StatusNotFound:
		kind = errdefs.ErrNotFound
	case resp.StatusCode == http.StatusTooManyRequests || resp.StatusCode >= 500:
		kind = errdefs.ErrUnavailable
	case resp.StatusCode/100 == 3:
		return fmt.Errorf("%s: redirects are not followed: use the target address", resp.Status)
	default:
		kind = errdefs.ErrInvalidArgument
	}
	said := words.Printable(string(body[:min(len(body), maxErrorText)]))
	if said = strings.TrimSpace(said); said == "" {
		said = "no reason given"
	}
	return responseError{kind: kind, text: resp.Status + ": " + said}
}

// responseError is an error response of a hub, with its errdefs class.
type responseError struct {
	kind error
	text string
}

func (e responseError) Error() string { return e.text }
func (e responseError) Unwrap() error { return e.kind }

func (h *hub) clusterURL(token string, query url.Values) *url.URL {
	at := h.base.JoinPath("clusters", token)
	at.RawQuery = query.Encode()
	return at
}

// create creates a new token.
func (h *hub) create(ctx context.Context) (string, error) {
	_, body, _, err := h.call(ctx, http.MethodPost, h.base.JoinPath("clusters"), "", nil)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(string(body))
	if err := checkToken(token); err != nil {
		return "", h.wrapError(errors.New("the response is not a token: is this the address of a skep hub?"))
	}
	return token, nil
}

// addresses is a list from a hub, with its ETag.
type addresses struct {
	list []string
	tag  string
}

// list gets the addresses. If they have not changed, it returns last, which is the previous result.
func (h *hub) list(ctx context.Context, token string, last addresses) (addresses, error) {
	header := http.Header{"Accept": {"application/json"}}
	if last.tag != "" {
		header.Set("If-None-Match", last.tag)
	}
	status, body, answered, err := h.call(ctx, http.MethodGet, h.clusterURL(token, nil), "", header)
	if err != nil {
		return addresses{}, err
	}
	if status == http.StatusNotModified && last.tag != "" {
		return last, nil
	}
	now := addresses{tag: answered.Get("ETag")}
	if err := json.Unmarshal(body, &now.list); err != nil {
		return addresses{}, h.wrapError(errors.New("the response is not a JSON array of addresses: is this the address of a skep hub?"))
	}
	return now, nil
}
