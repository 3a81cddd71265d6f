package update

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

const (
	requestInterval = 10 * time.Millisecond
	// requestTimeout is short, since a request that is dropped hides the return of the service until then.
	requestTimeout = 250 * time.Millisecond
)

// endpoint is the published port of the service on one node.
type endpoint struct {
	*labswarm.Swarm
	address netip.AddrPort
}

// watchUpdate updates the service and requests it until the new task responds. It returns the longest time between
// two responses, and the time until that one.
func (e endpoint) watchUpdate(ctx context.Context, image string, limit time.Duration) (gap, took time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var old string
	err := scenario.Retry(ctx, func(ctx context.Context) (err error) {
		old, err = e.request(ctx)
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	updated := make(chan error, 1)
	go func() {
		_, err := e.Docker(ctx, "service", "update", "--quiet", "--with-registry-auth", "--image", image, "web")
		if err != nil {
			cancel()
		}
		updated <- err
	}()
	for last := began; ctx.Err() == nil; time.Sleep(requestInterval) {
		greeting, err := e.request(ctx)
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
func (e endpoint) request(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// The attempt to connect must end with the request, so dial uses this context.
	dial := func(context.Context) (net.Conn, error) { return e.Lab.Dial(ctx, e.address) }
	web := httpcall.New("http://"+e.address.String(), dial)
	web.Transport.DisableKeepAlives = true
	greeting, err := web.Get(ctx, "/")
	return string(greeting), err
}
