//go:build linux

package registry

import (
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"strings"
	"time"
)

// Fault is what the proxy does to new requests. The zero value passes them on.
type Fault struct {
	Delay  time.Duration // before each request
	Rate   int           // bytes per second of each response; 0 is no limit
	Hang   bool          // requests get no response
	Refuse bool          // connections are closed, and new ones are refused
	// OddRefusal replaces the refusal of a wrong login by a status and words that do not mention logins.
	OddRefusal bool
}

// SetFault replaces the fault.
func (r *Registry) SetFault(ctx context.Context, f Fault) error {
	r.mu.Lock()
	hung := r.fault.Hang
	r.fault = f
	r.mu.Unlock()
	if f.Refuse || hung {
		if err := r.closeProxy(); err != nil {
			return err
		}
	}
	if f.Refuse || r.proxy != nil {
		return nil
	}
	listener, err := r.lab.Listen(ctx, netip.MustParseAddrPort(Host))
	if err != nil {
		return err
	}
	proxy := &http.Server{Handler: http.HandlerFunc(r.forward), ReadHeaderTimeout: time.Minute}
	go func() { _ = proxy.Serve(listener) }() // until it is closed
	r.proxy, r.listener = proxy, listener
	return nil
}

func (r *Registry) closeProxy() error {
	if r.proxy == nil {
		return nil
	}
	err := r.proxy.Close()
	_ = r.listener.Close() // in case Serve has not begun yet
	r.proxy = nil
	return err
}

func (r *Registry) forward(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	f := r.fault
	r.mu.Unlock()
	var delayed <-chan time.Time
	if !f.Hang {
		delayed = time.After(f.Delay)
	}
	select {
	case <-delayed:
	case <-req.Context().Done():
		return
	}
	proxy := httputil.ReverseProxy{
		Transport: r.direct,
		ErrorLog:  log.New(io.Discard, "", 0), // engines cancel requests
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", Host },
		ModifyResponse: func(resp *http.Response) error {
			if f.OddRefusal && resp.StatusCode == http.StatusUnauthorized && req.Header.Get("Authorization") != "" {
				_ = resp.Body.Close() // it is replaced
				resp.StatusCode, resp.Header = http.StatusBadRequest, http.Header{"Content-Type": {"application/json"}}
				resp.Body = io.NopCloser(strings.NewReader(`{"errors":[{"code":"UNKNOWN","message":"not today"}]}`))
			}
			if f.Rate > 0 {
				resp.Body = &throttled{ReadCloser: resp.Body, rate: f.Rate, due: time.Now()}
			}
			return nil
		},
	}
	proxy.ServeHTTP(w, req)
}

// throttled is a body that is read at a fixed rate.
type throttled struct {
	io.ReadCloser
	rate int       // bytes per second
	due  time.Time // of the bytes that were read so far
}

func (t *throttled) Read(p []byte) (int, error) {
	n, err := t.ReadCloser.Read(p)
	t.due = t.due.Add(time.Duration(n) * time.Second / time.Duration(t.rate))
	time.Sleep(time.Until(t.due))
	return n, err
}
