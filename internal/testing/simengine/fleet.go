package simengine

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// FleetConfig configures a Fleet.
type FleetConfig struct {
	Engines    int // 1 to 60,000
	Containers int // total number over all engines
	// Dir, if set, is where each engine gets a unix socket. Otherwise each one has its own address
	// in 127.66.0.0/16, with a port chosen by the kernel.
	Dir     string
	Latency time.Duration // delay of each response
	// Labels, if set, returns the labels of the engine with this number, as "key=value".
	Labels func(engine int) []string
}

// maxFleet is the number of addresses in 127.66.0.0/16, far more than one process can have file
// descriptors for.
const maxFleet = 60_000

// Fleet is a set of engines with their listeners. While Run serves them, single engines can lose
// power (Crash) and regain it (Start).
type Fleet struct {
	hosts []*host
}

// Listen creates the engines and opens all of their listeners, or fails. Call Run to serve them.
func Listen(cfg FleetConfig) (*Fleet, error) {
	if cfg.Engines < 1 || cfg.Engines > maxFleet {
		return nil, fmt.Errorf("simulate %d engines: ask for 1 to %d", cfg.Engines, maxFleet)
	}
	f := &Fleet{}
	for i := range cfg.Engines {
		network, address := "tcp", fmt.Sprintf("127.66.%d.%d:0", i/250, i%250+1)
		if cfg.Dir != "" {
			network, address = "unix", filepath.Join(cfg.Dir, "e"+strconv.Itoa(i)+".sock")
		}
		l, err := net.Listen(network, address)
		if err != nil {
			f.close()
			return nil, fmt.Errorf("simulated engine %d of %d: %w", i+1, cfg.Engines, err)
		}
		containers := cfg.Containers / cfg.Engines
		if i < cfg.Containers%cfg.Engines {
			containers++
		}
		engine := Config{Name: "sim-" + strconv.Itoa(i), Containers: containers, Latency: cfg.Latency}
		if cfg.Labels != nil {
			engine.Labels = cfg.Labels(i)
		}
		f.hosts = append(f.hosts, newHost(New(engine), l))
	}
	return f, nil
}

func (f *Fleet) close() {
	for _, p := range f.hosts {
		p.firstBoot.listener.Close()
	}
}

// Addresses returns the addresses of the engines in the format of skep's discovery.
func (f *Fleet) Addresses() []string {
	out := make([]string, len(f.hosts))
	for i, p := range f.hosts {
		out[i] = p.address
		if p.network == "unix" {
			out[i] = "unix://" + out[i]
		}
	}
	return out
}

// Run serves all engines until ctx is done, and then aborts all connections, like a crash. All
// goroutines have ended when it returns.
func (f *Fleet) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, p := range f.hosts {
		wg.Go(func() { p.run(ctx) })
	}
}

// Serve serves an engine on l until ctx is done, closes l and all connections, and returns when all
// requests have ended.
func Serve(ctx context.Context, engine http.Handler, l net.Listener) {
	var conns sync.WaitGroup
	defer conns.Wait()
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // as the nodes of a swarm
	server := &http.Server{
		// Hijacked requests are also waited for. Their connection is still counted when they start,
		// so the counter is never incremented from zero.
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conns.Add(1)
			defer conns.Done()
			engine.ServeHTTP(w, r)
		}),
		BaseContext: func(net.Listener) context.Context { return ctx },
		Protocols:   protocols,
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew: // called before Serve accepts the next connection, and so before the wait
				conns.Add(1)
			case http.StateClosed, http.StateHijacked:
				conns.Done()
			}
		},
		ReadHeaderTimeout: time.Minute,
		MaxHeaderBytes:    1 << 16,
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	_ = server.Serve(l) // ends with ctx, or when the listener is closed
}
