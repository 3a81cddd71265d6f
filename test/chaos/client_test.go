//go:build linux

package chaos_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	publishedPort  = 8080 // as in the stack file
	requestTimeout = 5 * time.Second
	writePause     = 500 * time.Millisecond
)

// client writes numbers through the published port of each machine, from the lab's LAN.
type client struct {
	last atomic.Int64

	mu           sync.Mutex // guards acknowledged
	acknowledged []string
}

// startClient writes until the test ends.
func startClient(t *testing.T, machines []*machine) *client {
	c := &client{}
	var writers sync.WaitGroup
	t.Cleanup(writers.Wait)
	for _, m := range machines {
		writers.Go(func() {
			for backoff.Sleep(t.Context(), writePause) == nil {
				_ = c.write(t.Context(), m) // only acknowledged writes count
			}
		})
	}
	return c
}

func (c *client) write(ctx context.Context, through *machine) error {
	number := fmt.Sprint(c.last.Add(1))
	if _, err := request(ctx, through, "/write/"+number); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acknowledged = append(c.acknowledged, number)
	return nil
}

func (c *client) written() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.acknowledged)
}

// lost returns the acknowledged numbers that the database lacks.
func (c *client) lost(ctx context.Context, through *machine) ([]string, error) {
	written := c.written()
	rows, err := request(ctx, through, "/rows")
	if err != nil {
		return nil, err
	}
	slices.Sort(rows)
	return slices.DeleteFunc(written, func(number string) bool {
		_, found := slices.BinarySearch(rows, number)
		return found
	}), nil
}

// request asks the service web through the published port of a machine, and returns the words of the answer.
func request(ctx context.Context, through *machine, path string) ([]string, error) {
	return requestFrom(ctx, lab.Hub, through, publishedPort, path)
}

// requestFrom is like request, for any port and a client on any machine.
func requestFrom(ctx context.Context, from string, through *machine, port uint16, path string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://web"+path, nil)
	if err != nil {
		return nil, err
	}
	dial := func(context.Context, string, string) (net.Conn, error) {
		return through.Daemon.Lab.DialFrom(ctx, from, netip.AddrPortFrom(through.address(), port))
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%s through %s: %w", path, through.Name, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s through %s: %s", path, through.Name, body)
	}
	return strings.Fields(string(body)), err
}
