package consul

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	// defaultMaxResponse is more than a list of 50,000 engines needs.
	defaultMaxResponse = 32 << 20
	// maxHeader is far more than Consul sends.
	maxHeader = 64 << 10
)

// newTransport returns a transport for one store, so that Close can close its connections. It has no
// response header timeout: a blocking query may take long, and every request has a context that
// ends.
func newTransport(cfg *api.Config, o Options) (*http.Transport, error) {
	t := &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		DialContext:            o.Dial,
		TLSHandshakeTimeout:    defaultTimeout,
		MaxIdleConnsPerHost:    4,
		IdleConnTimeout:        90 * time.Second,
		MaxResponseHeaderBytes: maxHeader,
	}
	if t.DialContext == nil {
		// Keep-alives detect an agent that fails during a blocking query.
		t.DialContext = (&net.Dialer{Timeout: defaultTimeout, KeepAlive: 10 * time.Second}).DialContext
	}
	switch {
	case o.TLS != nil:
		t.TLSClientConfig = o.TLS.Clone()
	case cfg.Scheme == "https":
		fromEnv, err := api.SetupTLSConfig(&cfg.TLSConfig)
		if err != nil {
			return nil, fmt.Errorf("use the certificates that CONSUL_CACERT, CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY name: %w", err)
		}
		t.TLSClientConfig = fromEnv
	}
	return t, nil
}

// newHTTPClient does not follow redirects: Consul sends none, and a redirect would leak the ACL
// token.
func newHTTPClient(t *http.Transport, largest int) *http.Client {
	return &http.Client{
		Transport:     boundedTransport{checkedTransport{t}, largest},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// checkedTransport rejects a status 404 for keys that is not Consul's, such as that of a proxy
// without a route. Consul's client would report that there are no keys.
type checkedTransport struct{ next http.RoundTripper }

func (t checkedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	readsKeys := r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/v1/kv/")
	if readsKeys && resp.StatusCode == http.StatusNotFound && resp.Header.Get("X-Consul-Index") == "" {
		_ = resp.Body.Close()
		return nil, errors.New("the response has status 404 and is not from Consul")
	}
	return resp, nil
}

// boundedTransport makes reading an oversized response body fail.
type boundedTransport struct {
	next  http.RoundTripper
	limit int
}

func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.Body = &boundedBody{ReadCloser: resp.Body, limit: t.limit, left: t.limit}
	return resp, nil
}

// boundedBody returns an error once more than limit bytes were read.
type boundedBody struct {
	io.ReadCloser
	limit, left int
}

func (b *boundedBody) Read(p []byte) (int, error) {
	if b.left <= 0 {
		return 0, fmt.Errorf("the response is larger than %d bytes, more than skep's keys can need: check the prefix", b.limit)
	}
	n, err := b.ReadCloser.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}
