package managers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/internal/lib/backoff"
)

// awaitContainers waits until each manager shows the running containers of all nodes.
func (l *load) awaitContainers(ctx context.Context) error {
	want := l.containers*l.nodes + l.started
	for _, m := range l.managers {
		if err := untilSparingly(ctx, func(ctx context.Context) error {
			info, err := m.api.Info(ctx, client.InfoOptions{})
			if err == nil && info.Info.ContainersRunning != want {
				err = fmt.Errorf("%s shows %d of %d containers", m.host, info.Info.ContainersRunning, want)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// list measures `docker ps -a` on a follower, if there is one.
func (l *load) list(ctx context.Context) error {
	if l.containers == 0 {
		return errors.New("the nodes have no containers: give them some with -containers")
	}
	began := time.Now()
	if err := l.awaitContainers(ctx); err != nil {
		return err
	}
	l.recordTime("all nodes ready → all managers list all containers", time.Since(began))
	if err := backoff.Sleep(ctx, l.rest); err != nil { // wait until the work caused by joining is done
		return err
	}
	asked, err := l.leader(ctx)
	if err != nil {
		return err
	}
	for _, m := range l.managers {
		if m != asked {
			asked = m
			break
		}
	}
	took := make([]time.Duration, enoughRequests)
	for i := range took {
		began := time.Now()
		if err := read(ctx, asked.api, "/containers/json?all=1"); err != nil {
			return err
		}
		took[i] = time.Since(began)
	}
	l.record("docker ps -a: p50", 1000*figures.Quantile(took, 0.5).Seconds(), "ms", false)
	l.record("docker ps -a: p99", 1000*figures.Quantile(took, 0.99).Seconds(), "ms", false)
	return l.recordMemory("with all containers")
}

// read sends a request and discards the response: decoding it would take longer than the manager did.
func read(ctx context.Context, api *client.Client, path string) error {
	conn, err := api.Dialer()(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: skep\r\nConnection: close\r\n\r\n", path); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", path, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}
