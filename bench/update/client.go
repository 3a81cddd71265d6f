package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/skep/skep/bench/labswarm"
)

const (
	requestInterval = 10 * time.Millisecond
	// requestTimeout is short, since a request that is dropped hides the return of the service until then.
	requestTimeout = 250 * time.Millisecond
)

// watchUpdate updates the service and requests it until the new task responds. It returns the longest time between
// two responses, and the time until that one.
func (s *swarm) watchUpdate(ctx context.Context, image string, limit time.Duration) (gap, took time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var old string
	err := labswarm.Retry(ctx, func() (err error) {
		old, err = s.request(ctx)
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	updated := make(chan error, 1)
	go func() {
		_, err := s.Docker(ctx, "service", "update", "--quiet", "--with-registry-auth", "--image", image, "web")
		if err != nil {
			cancel()
		}
		updated <- err
	}()
	for last := began; ctx.Err() == nil; time.Sleep(requestInterval) {
		greeting, err := s.request(ctx)
		if err != nil {
			continue
		}
		gap, last = max(gap, time.Since(last)), time.Now()
		if greeting != old {
			return gap, last.Sub(began), <-updated
		}
	}
	return 0, 0, errors.Join(fmt.Errorf("no response from a task of %s: %w", image, ctx.Err()), <-updated)
}

// request returns the greeting of the service, which names the container.
func (s *swarm) request(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	published := netip.AddrPortFrom(s.Lab.Machines()[s.entry].Addr, port)
	dial := func(context.Context, string, string) (net.Conn, error) { return s.Lab.Dial(ctx, published) }
	transport := &http.Transport{DisableKeepAlives: true, DialContext: dial}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+published.String(), nil)
	if err != nil {
		return "", err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	greeting, err := io.ReadAll(resp.Body)
	return string(greeting), err
}
