package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
)

// The systems that are compared.
const (
	docker = "docker"
	skep   = "skep"
)

// trial starts new managers of one system, runs the load on them in a separate process, and stops
// them.
type trial struct {
	exe      string // skep's
	managers int
	load     load
}

// run returns the measurements. Each manager has its own machine in a lab; for skep, the
// engine next to it is idle. The simulated nodes are in the LAN.
func (t *trial) run(ctx context.Context, who string) (seen result, err error) {
	dir, err := os.MkdirTemp("", "skb")
	if err != nil {
		return seen, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	place, err := lab.New(lab.Config{Name: fmt.Sprint("skb", os.Getpid()%10000), Dir: filepath.Join(dir, "lab"), Exe: t.exe})
	if err != nil {
		return seen, err
	}
	var daemons sync.WaitGroup
	defer daemons.Wait()
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err = errors.Join(err, place.Down(ctx))
	}()
	if err := place.Up(ctx, t.managers); err != nil {
		return seen, err
	}
	founding, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var hosts, metrics []string
	for _, m := range place.Machines() {
		host := m.Host()
		if who == skep {
			host = "unix://" + filepath.Join(dir, m.Name+".sock")
			args := []string{"daemon", "-H", host, "--state-dir", filepath.Join(dir, "lab", m.Name, "skep")}
			if t.load.profiles != "" {
				metrics = append(metrics, m.Addr.String()+":9323")
				args = append(args, "--insecure", "--metrics-addr", m.Addr.String()+":9323")
			}
			daemon := place.Command(context.Background(), m.Name, t.exe, args...)
			if err := serve(&daemons, daemon, filepath.Join(dir, m.Name+".log"), fail); err != nil {
				return seen, err
			}
		}
		hosts = append(hosts, host)
	}
	if err := createSwarm(founding, place.Machines(), hosts); err != nil {
		return seen, err
	}
	own, err := os.Executable()
	if err != nil {
		return seen, err
	}
	answer := filepath.Join(dir, "result.json")
	loading := place.Command(ctx, lab.Hub, own, append([]string{"load", "-H", strings.Join(hosts, ","), "-json", answer,
		"-metrics", strings.Join(metrics, ","), "-tidy=false"}, t.load.args()...)...)
	loading.Stderr = os.Stderr
	loading.Cancel = func() error { return loading.Process.Signal(os.Interrupt) } // it has files to remove
	loading.WaitDelay = time.Minute
	if err := loading.Run(); err != nil {
		return seen, fmt.Errorf("load on the managers: %w", err)
	}
	return seen, readJSON(answer, &seen)
}

// serve starts a daemon that runs until its machine is powered off, and calls ended when it exits.
func serve(daemons *sync.WaitGroup, daemon *exec.Cmd, logFile string, ended func(error)) error {
	log, err := os.Create(logFile)
	if err != nil {
		return err
	}
	daemon.Stdout, daemon.Stderr = log, log
	started := make(chan error)
	daemons.Go(func() {
		defer log.Close()
		err := daemon.Start()
		started <- err
		if err != nil {
			return
		}
		err = daemon.Wait()
		said, _ := os.ReadFile(logFile)
		ended(fmt.Errorf("skep has exited: %w; the end of its output:\n%s", err, said[max(0, len(said)-1000):]))
	})
	return <-started
}

// createSwarm makes the machines the managers of a new swarm.
func createSwarm(ctx context.Context, machines []lab.Machine, hosts []string) error {
	token, first := "", machines[0].Addr.String()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for i, host := range hosts {
		api, err := client.New(client.WithHost(host))
		if err != nil {
			return err
		}
		defer api.Close()
		if err := until(ctx, 50*time.Millisecond, func(ctx context.Context) error {
			_, err := api.Ping(ctx, client.PingOptions{})
			return err
		}); err != nil {
			return fmt.Errorf("wait for %s: %w", machines[i].Name, err)
		}
		own := machines[i].Addr.String()
		if i > 0 {
			_, err = api.SwarmJoin(ctx, client.SwarmJoinOptions{ListenAddr: "0.0.0.0:2377", AdvertiseAddr: own, RemoteAddrs: []string{first + ":2377"}, JoinToken: token})
		} else if _, err = api.SwarmInit(ctx, client.SwarmInitOptions{ListenAddr: "0.0.0.0:2377", AdvertiseAddr: own}); err == nil {
			var is client.SwarmInspectResult
			is, err = api.SwarmInspect(ctx, client.SwarmInspectOptions{})
			token = is.Swarm.JoinTokens.Manager
		}
		if err != nil {
			return fmt.Errorf("make %s a manager: %w", machines[i].Name, err)
		}
	}
	return nil
}
