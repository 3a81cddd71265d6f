package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/testing/simengine"
)

// listed is the number of container lists that are requested from a manager.
const listed = 500

// engineAPI makes a simulated engine with containers available to the managers, like a real skep
// node.
func (l *load) engineAPI(name string) node.EngineAPI {
	if l.containers == 0 {
		return node.EngineAPI{}
	}
	engine := simengine.New(simengine.Config{Name: name, Containers: l.containers})
	return node.EngineAPI{Access: "full", Serve: func(ctx context.Context, managers net.Listener) {
		server := &http.Server{Handler: engine, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
		defer context.AfterFunc(ctx, func() { _ = server.Close() })()
		_ = server.Serve(managers)
	}}
}

// list measures `docker ps -a` on a follower, if there is one.
func (l *load) list(ctx context.Context) error {
	if l.containers == 0 {
		return errors.New("the nodes have no containers: give them some with -containers")
	}
	began := time.Now()
	for _, m := range l.managers {
		if err := untilSparingly(ctx, func(ctx context.Context) error {
			all, err := m.api.ContainerList(ctx, client.ContainerListOptions{All: true})
			if err == nil && len(all.Items) != l.containers*l.nodes {
				err = fmt.Errorf("%s lists %d of %d containers", m.host, len(all.Items), l.containers*l.nodes)
			}
			return err
		}); err != nil {
			return err
		}
	}
	l.recordTime("all nodes ready → all managers list all containers", time.Since(began))
	select { // wait until the work caused by joining is done
	case <-time.After(l.rest):
	case <-ctx.Done():
		return ctx.Err()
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
	took := make([]time.Duration, listed)
	for i := range took {
		began := time.Now()
		if err := asked.read(ctx, "/containers/json?all=1"); err != nil {
			return err
		}
		took[i] = time.Since(began)
	}
	slices.Sort(took)
	l.record("docker ps -a: p50", 1000*quantile(took, 0.5).Seconds(), "ms", false)
	l.record("docker ps -a: p99", 1000*quantile(took, 0.99).Seconds(), "ms", false)
	return l.recordMemory("with all containers")
}

// read sends a request and discards the response: this process runs all simulated nodes, and
// garbage collection would distort the measurement.
func (m *manager) read(ctx context.Context, path string) error {
	conn, err := m.api.Dialer()(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: skep\r\nConnection: close\r\n\r\n", path); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, conn)
	return err
}
