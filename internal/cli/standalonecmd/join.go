package standalonecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/backends"
)

const (
	// registerTimeout is the timeout of one registration, unless the heartbeat is shorter.
	registerTimeout = 10 * time.Second
	// deregisterTimeout is the timeout of the deregistration at the end of skep join.
	deregisterTimeout = 5 * time.Second
)

// joinFlags are the unparsed flags of `skep join`. Durations are parsed later, so that errors
// are reported in the same order as in standalone Swarm.
type joinFlags struct {
	advertise             string
	heartbeat, ttl, delay string
	opts                  []string
}

// joining is the validated configuration of `skep join`.
type joining struct {
	backend               discovery.Backend
	addr                  string
	heartbeat, ttl, delay time.Duration
	logger                *slog.Logger
}

func newJoinCommand() *cobra.Command {
	var f joinFlags
	cmd := &cobra.Command{
		Use:     "join [OPTIONS] [DISCOVERY]",
		Aliases: []string{"j"},
		Short:   "Register an engine with the discovery service",

		DisableFlagsInUseLine: true,
		Long: `Register the address of an engine with the discovery service.

The registration is renewed at each heartbeat until the command is stopped, and
then removed. If the discovery service fails, skep retries at the next heartbeat.

DISCOVERY is the URL of a discovery service that accepts registrations, such as
token://hub.example.com:2378/TOKEN. The default is the environment variable
SKEP_DISCOVERY, then SWARM_DISCOVERY.`,
		Example: `  skep join --advertise 10.0.0.1:2375 token://hub.example.com:2378/TOKEN`,
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			logger, err := command.NewLogger(cmd)
			if err != nil {
				return err
			}
			j, err := f.joining(args, os.Getenv, logger)
			if err != nil {
				return err
			}
			return j.run(cmd.Context())
		},
	}
	cmd.SetFlagErrorFunc(explainJoinFlag)
	flags := cmd.Flags()
	flags.StringVar(&f.advertise, "advertise", "", "`ADDRESS` at which managers reach this engine, host:port (default: $SKEP_ADVERTISE, then $SWARM_ADVERTISE)")
	flags.StringVar(&f.advertise, "addr", "", "Alias of --advertise")
	flags.StringVar(&f.heartbeat, "heartbeat", "60s", "`DURATION` between registrations")
	flags.StringVar(&f.ttl, "ttl", "180s", "`DURATION` after which a registration expires")
	flags.StringVar(&f.delay, "delay", "0s", "Maximum random `DURATION` to wait before the first registration")
	flags.StringArrayVar(&f.opts, "discovery-opt", nil, "`KEY=VALUE` option for the discovery service; can be repeated")
	return cmd
}

// joining validates the flags in the same order as standalone Swarm.
func (f *joinFlags) joining(args []string, getenv func(string) string, logger *slog.Logger) (*joining, error) {
	url, err := discoveryArg("join", args, getenv)
	if err != nil {
		return nil, err
	}
	j := &joining{logger: logger}
	if j.addr, err = advertised(f.advertise, getenv, "missing mandatory --advertise flag"); err != nil {
		return nil, err
	}
	if j.delay, err = time.ParseDuration(f.delay); err != nil {
		return nil, command.Usagef("invalid --delay: %w", err)
	}
	if j.delay < 0 {
		return nil, command.Usagef("--delay should not be a negative number")
	}
	if j.heartbeat, err = parseHeartbeat(f.heartbeat); err != nil {
		return nil, err
	}
	if j.ttl, err = time.ParseDuration(f.ttl); err != nil {
		return nil, command.Usagef("invalid --ttl: %w", err)
	}
	if j.ttl <= j.heartbeat {
		return nil, command.Usagef("--ttl must be strictly superior to the heartbeat value")
	}
	kvs, err := parseOpts("--discovery-opt", f.opts)
	if err != nil {
		return nil, err
	}
	j.backend, err = backends.New(url, discovery.Options{Heartbeat: j.heartbeat, TTL: j.ttl, Opts: kvs, Logger: logger})
	return j, err
}

// advertised returns the address from --advertise or the environment. missing is the error
// message if neither is set.
func advertised(addr string, getenv func(string) string, missing string) (string, error) {
	if addr == "" {
		addr = command.FirstEnv(getenv, "SKEP_ADVERTISE", "SWARM_ADVERTISE")
	}
	switch {
	case addr == "":
		return "", command.Usagef("%s", missing)
	case !isHostPort(addr):
		return "", command.Usagef("--advertise should be of the form ip:port or hostname:port")
	}
	return addr, nil
}

// isHostPort reports whether addr is of the form host:port. Like standalone Swarm, it accepts
// any text as the host.
func isHostPort(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	n, err := strconv.Atoi(port)
	return err == nil && n >= 1 && n <= 65535
}

// parseHeartbeat parses the value of --heartbeat.
func parseHeartbeat(text string) (time.Duration, error) {
	heartbeat, err := time.ParseDuration(text)
	if err != nil {
		return 0, command.Usagef("invalid --heartbeat: %w", err)
	}
	if heartbeat < time.Second {
		return 0, command.Usagef("--heartbeat should be at least one second")
	}
	return heartbeat, nil
}

// run registers the address until ctx is done and then deregisters it. Errors of the discovery
// service are logged, so it always returns nil.
func (j *joining) run(ctx context.Context) error {
	defer closeBackend(j.backend)
	if j.delay > 0 {
		delay := rand.N(j.delay)
		j.logger.Info("Waiting before the first registration", "delay", delay)
		if backoff.Sleep(ctx, delay) != nil {
			return nil
		}
	}
	for ctx.Err() == nil {
		j.logger.Info(fmt.Sprintf("Registering on the discovery service every %s...", j.heartbeat), "addr", j.addr)
		if err := j.register(ctx); err != nil && ctx.Err() == nil {
			j.logger.Error("Registration failed; retrying", "in", j.heartbeat, "err", err)
		}
		_ = backoff.Sleep(ctx, j.heartbeat)
	}
	j.deregister(context.WithoutCancel(ctx))
	return nil
}

func (j *joining) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, min(registerTimeout, j.heartbeat))
	defer cancel()
	return j.backend.Register(ctx, j.addr)
}

func (j *joining) deregister(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, deregisterTimeout)
	defer cancel()
	switch err := j.backend.Deregister(ctx, j.addr); {
	case errors.Is(err, discovery.ErrNotImplemented):
	case err != nil:
		j.logger.Warn("Deregistration failed; the address stays listed until the registration expires", "addr", j.addr, "ttl", j.ttl, "err", err)
	default:
		j.logger.Info("Deregistered from the discovery service", "addr", j.addr)
	}
}

// closeBackend closes the connections of a backend that has any.
func closeBackend(b discovery.Backend) {
	if c, ok := b.(io.Closer); ok {
		_ = c.Close()
	}
}

// explainJoinFlag adds to the error for a flag of docker swarm join that skep join is something else.
func explainJoinFlag(_ *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	ofSwarm := []string{"token", "advertise-addr", "listen-addr", "data-path-addr", "availability"}
	if !ok || !slices.Contains(ofSwarm, unknown.GetSpecifiedName()) {
		return err
	}
	return fmt.Errorf("%w: skep join registers an engine for skep manage. "+
		"To join a swarm, run docker swarm join --token TOKEN HOST:2377\n%s", err, command.SocketHint)
}
