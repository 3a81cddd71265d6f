// Package shop runs a stack with failover: auto on three managers, for test/failover and bench/failover. The stack has
// PostgreSQL, and a site that stores each order as a file in one volume and as a row in the other.
package shop

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/failover/writes"
	"github.com/skep/skep/test/programs"
)

//go:embed compose.yaml
var composeFile string

// These are as in the Compose file.
const (
	image        = "shop:1"
	sitePort     = 8080
	databasePort = 5432
)

// Shop is the swarm with its stack.
type Shop struct {
	*labswarm.Swarm
	// Customer places orders from the lab's LAN. Like a load balancer, it tries the next machine after a failure.
	Customer *writes.Client

	env      *scenario.Env
	interval time.Duration
	postgres string       // the directory of its programs
	givenUp  map[int]bool // the orders that Verify has reported as lost
}

// Run starts a shop whose standby has that interval, calls use once it would fail over, and removes it.
func Run(ctx context.Context, env *scenario.Env, interval time.Duration, use func(*Shop) error) error {
	postgres, err := programs.FindPostgres()
	if err != nil {
		return err
	}
	return labswarm.Run(ctx, env, labswarm.Config{Managers: 3}, func(ctx context.Context, swarm *labswarm.Swarm) error {
		s := &Shop{Swarm: swarm, env: env, interval: interval, postgres: postgres, givenUp: map[int]bool{}}
		if err := s.install(ctx); err != nil {
			return s.explain(err)
		}
		s.Customer = s.startCustomer(ctx)
		defer s.Customer.Stop()
		if err := s.Customer.Await(ctx, 1); err != nil {
			return s.explain(err)
		}
		if _, err := s.AwaitReady(ctx, time.Now()); err != nil {
			return s.explain(err)
		}
		return s.explain(use(s))
	})
}

// explain adds the ends of the nodes' logs to err, unless that is nil.
func (s *Shop) explain(err error) error {
	if err == nil {
		return nil
	}
	for _, n := range s.Nodes {
		err = fmt.Errorf("%w\nthe log of %s ends with:\n%s", err, n.Name, n.Daemon.Tail(4096))
	}
	return err
}

func (s *Shop) install(ctx context.Context) error {
	if err := s.loadImage(ctx); err != nil {
		return err
	}
	if err := s.Deploy(ctx, "auto"); err != nil {
		return err
	}
	return scenario.Poll(ctx, pollInterval, waitLimit, func(ctx context.Context) error {
		state, err := s.State()
		if err != nil {
			return err
		}
		return s.Query(ctx, state.Home, "create table if not exists orders (n int primary key); create table if not exists probes (n int)")
	})
}

func (s *Shop) loadImage(ctx context.Context) error {
	web := filepath.Join(s.env.Dir, "web")
	archive := filepath.Join(s.env.Dir, "shop.tar")
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", web, "github.com/skep/skep/test/failover/shop/web")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if _, err := process.Run(build); err != nil {
		return err
	}
	files, err := programs.ReadPostgres(ctx, s.postgres, filepath.Join(s.postgres, "../lib/amcheck.so"))
	if err != nil {
		return err
	}
	files["web"], err = os.ReadFile(web)
	if err := errors.Join(err, labtest.SaveImage(archive, files, image)); err != nil {
		return err
	}
	return s.Lab.Load(ctx, archive)
}

// Deploy deploys the stack with a value for the key failover.
func (s *Shop) Deploy(ctx context.Context, failover string) error {
	text := fmt.Sprintf("%sx-skep:\n  standby: %s\n  failover: %s\n", composeFile, s.interval, failover)
	file := filepath.Join(s.env.Dir, "compose.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	_, err := s.Skep(ctx, s.Nodes[0], "deploy", "-f", file)
	return err
}

// Skep runs a command of skep against a node.
func (s *Shop) Skep(ctx context.Context, n *labswarm.Node, args ...string) (string, error) {
	return s.Client(ctx, s.env.Skep, append(args, "--host", n.API.DaemonHost())...)
}

// ShutDown switches a machine off in the order of the package's systemd units.
func (s *Shop) ShutDown(ctx context.Context, n *labswarm.Node) error {
	if _, err := s.Skep(ctx, n, "drain", "--shutdown"); err != nil {
		return err
	}
	if err := n.Daemon.Terminate(); err != nil {
		return err
	}
	return errors.Join(s.Lab.Stop(ctx, n.Name), s.Lab.Crash(ctx, n.Name))
}
