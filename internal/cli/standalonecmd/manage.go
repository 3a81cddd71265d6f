package standalonecmd

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/configfile"
	"github.com/skep/skep/internal/daemon"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/backends"
	"github.com/skep/skep/internal/standalone/replica"
)

// manageFlags are the unparsed flags of `skep manage`. Durations and numbers are parsed later,
// so that errors are reported in the same order as in standalone Swarm.
type manageFlags struct {
	command.ServerFlags
	set                     *pflag.FlagSet // to find out which flags were set
	strategy                string
	filters                 []string
	refreshMin, refreshMax  string
	failureRetry            int
	refreshRetry            int
	heartbeat               string
	driver                  string
	clusterOpts, discovOpts []string

	configFile        string
	stateDir          string
	replication       bool
	replicationTTL    string
	advertise         string
	refreshNodeFilter bool
	refreshNameFilter string
	nodeNames         bool
	standaloneSwarm   bool
}

func newManageCommand() *cobra.Command {
	var f manageFlags
	cmd := &cobra.Command{
		Use:     "manage [flags] DISCOVERY",
		Aliases: []string{"m"},
		Short:   "Manage many engines as one",
		Long: `Manage many Docker Engines as one, through the Docker API.

DISCOVERY is the source of the engines' addresses: a list such as
nodes://10.0.0.[1:3]:2375, a file with one address per line such as
file:///etc/skep/engines, or a discovery service with which skep join registers
engines (etcd://, consul://, zk:// or token://). The default is $SKEP_DISCOVERY.`,
		Example: `  skep manage -H unix:///run/skep.sock nodes://10.0.0.[1:3]:2375
  docker -H unix:///run/skep.sock run -d -e constraint:rack==a web`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			args, err := configfile.Read(cmd, f.configFile, args)
			if err != nil {
				return err
			}
			logger, err := command.NewLogger(cmd)
			if err != nil {
				return err
			}
			cfg, err := f.config(args, os.Getenv, logger)
			if err != nil {
				return err
			}
			done := command.ConnectProcess(cmd, &cfg.Config)
			defer done()
			return daemon.Manage(cmd.Context(), cfg)
		},
	}
	f.register(cmd)
	return cmd
}

func (f *manageFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	f.set = flags
	f.Add(flags, "$SKEP_HOST, then tcp://127.0.0.1:2375")
	flags.StringVar(&f.strategy, "strategy", "spread", "scheduling `STRATEGY`: spread, binpack or random")
	flags.StringArrayVarP(&f.filters, "filter", "f", nil, "scheduling `FILTER`; can be repeated, and filters are applied in the given order (default: health, port, containerslots, dependency, affinity, constraint, whitelist)")
	flags.StringVar(&f.refreshMin, "engine-refresh-min-interval", "30s", "minimum `DURATION` between full refreshes of an engine's inventory")
	flags.StringVar(&f.refreshMax, "engine-refresh-max-interval", "60s", "maximum `DURATION` between full refreshes of an engine's inventory")
	flags.IntVar(&f.failureRetry, "engine-failure-retry", 3, "`NUMBER` of consecutive failed health checks after which an engine is unhealthy")
	flags.IntVar(&f.refreshRetry, "engine-refresh-retry", 3, "deprecated name of --engine-failure-retry")
	flags.StringVar(&f.heartbeat, "heartbeat", "60s", "`DURATION` between queries of the discovery service")
	flags.StringVarP(&f.driver, "cluster-driver", "c", "swarm", "cluster driver; only swarm is supported")
	flags.StringArrayVar(&f.clusterOpts, "cluster-opt", nil, "`KEY=VALUE` cluster option; can be repeated: swarm.overcommit, the fraction of CPU and memory that can be reserved beyond an engine's capacity (0.05); swarm.createretry, the number of retries after creating a container has failed (0)")
	flags.StringArrayVar(&f.discovOpts, "discovery-opt", nil, "`KEY=VALUE` option for the discovery service; can be repeated")
	flags.StringVar(&f.configFile, "config", "", "read flags from this JSON `FILE`: an object whose keys are flag names")
	flags.StringVar(&f.stateDir, "state-dir", command.DefaultStateDir, "`DIRECTORY` for state that must survive a restart")
	flags.BoolVar(&f.replication, "replication", false, "run several managers for high availability, with leader election")
	flags.StringVar(&f.replicationTTL, "replication-ttl", "20s", "`DURATION` of the leader lease: a leader that fails is replaced after this time")
	flags.StringVar(&f.advertise, "advertise", "", "`ADDRESS` at which other managers reach this one, as host:port (default: $SKEP_ADVERTISE)")
	flags.StringVar(&f.advertise, "addr", "", "`ADDRESS`, alias of --advertise")
	flags.BoolVar(&f.refreshNodeFilter, "refresh-on-node-filter", false, "refresh an engine before listing containers with the filter node=")
	flags.StringVar(&f.refreshNameFilter, "container-name-refresh-filter", "", "refresh all engines before listing containers with the filter name= and this `NAME`")
	command.RegisterNodeNames(flags, &f.nodeNames)
	flags.BoolVar(&f.standaloneSwarm, "standalone-swarm", false,
		"answer and place like standalone Docker Swarm 1.2.9: enable --node-names unless it is set, interpret "+
			"--cpu-shares as a number of CPUs, keep the ports of stopped containers reserved, and report a server "+
			"version that begins with swarm/")
	for _, hidden := range []string{"engine-refresh-retry", "cluster-driver"} {
		_ = flags.MarkHidden(hidden)
	}
}

// config validates the flags in the same order as standalone Swarm and returns the
// configuration.
func (f *manageFlags) config(args []string, getenv func(string) string, logger *slog.Logger) (daemon.ManageConfig, error) {
	cfg := daemon.ManageConfig{Config: f.ServerConfig(), FailureRetry: f.failureRetry, Logger: logger}
	if err := f.TLS.Check(); err != nil {
		return cfg, err
	}
	var err error
	if cfg.RefreshMin, err = time.ParseDuration(f.refreshMin); err != nil || cfg.RefreshMin <= 0 {
		return cfg, errors.New("min refresh interval should be a positive number")
	}
	if cfg.RefreshMax, err = time.ParseDuration(f.refreshMax); err != nil || cfg.RefreshMax < cfg.RefreshMin {
		return cfg, errors.New("max refresh interval cannot be less than min refresh interval")
	}
	if f.refreshRetry != 3 {
		return cfg, command.Usagef("--engine-refresh-retry is deprecated. Use --engine-failure-retry")
	}
	if f.failureRetry <= 0 {
		return cfg, errors.New("invalid failure retry count")
	}
	opts, err := f.discovery(&cfg, args, getenv)
	if err != nil {
		return cfg, err
	}
	// Report errors in the strategy and filters before those in the cluster options.
	if _, err := placement.NewPolicy(f.strategy, f.filters, 0); err != nil {
		return cfg, err
	}
	if f.driver == "mesos-experimental" {
		return cfg, errors.New(`unsupported cluster "mesos-experimental": Docker Swarm itself removed this driver ` +
			"in 1.2.9; leave out --cluster-driver, and name the engines by discovery")
	}
	if f.driver != "swarm" {
		return cfg, fmt.Errorf("unsupported cluster %q", f.driver)
	}
	overcommit, err := f.clusterOptions(&cfg)
	if err != nil {
		return cfg, err
	}
	if cfg.Policy, err = placement.NewPolicy(f.strategy, f.filters, overcommit); err != nil {
		return cfg, err
	}
	if overcommit < 0 {
		cfg.Logger.Warn("swarm.overcommit is negative: a part of each engine's CPU and memory is never used", "overcommit", overcommit)
	}
	if len(cfg.Hosts) == 0 {
		cfg.Hosts = command.HostsOf(getenv, "tcp://127.0.0.1:2375")
	}
	if f.advertise != "" && !f.replication {
		cfg.Logger.Warn("--advertise has no effect without --replication; this manager acts alone, beside any others")
	}
	if f.replication {
		if cfg.Replication, err = f.replicated(cfg.DiscoveryURL, opts, getenv); err != nil {
			return cfg, err
		}
	}
	return cfg, f.service(&cfg)
}

// replicated validates the flags for several managers.
func (f *manageFlags) replicated(url string, opts map[string]string, getenv func(string) string) (*replica.Config, error) {
	r := &replica.Config{Discovery: url, Opts: opts}
	var err error
	if r.Advertise, err = advertised(f.advertise, getenv, "--advertise address must be provided when using --leader-election"); err != nil {
		return nil, err
	}
	if r.TTL, err = time.ParseDuration(f.replicationTTL); err != nil {
		return nil, command.Usagef("invalid --replication-ttl: %w", err)
	}
	if r.TTL <= 0 {
		return nil, command.Usagef("--replication-ttl should be a positive number")
	}
	switch scheme, _, _ := strings.Cut(url, "://"); scheme {
	case "consul", "etcd", "zk":
		return r, nil
	default:
		return nil, sentenceError("Leader election is only supported with consul, etcd and zookeeper discovery.")
	}
}

// service validates the flags that standalone Swarm did not have.
func (f *manageFlags) service(cfg *daemon.ManageConfig) error {
	var err error
	if cfg.ShutdownTimeout, err = f.Grace(); err != nil {
		return err
	}
	if err := command.CheckStateDir(f.stateDir); err != nil {
		return err
	}
	cfg.StateDir = f.stateDir
	cfg.StateRequired = f.stateDir != command.DefaultStateDir
	cfg.RefreshNodeFilter, cfg.RefreshNameFilter = f.refreshNodeFilter, f.refreshNameFilter
	cfg.StandaloneSwarm = f.standaloneSwarm
	cfg.NodeNames = f.nodeNames || f.standaloneSwarm && !f.set.Changed("node-names")
	return nil
}

// discovery creates the discovery backend and returns the parsed --discovery-opt.
func (f *manageFlags) discovery(cfg *daemon.ManageConfig, args []string, getenv func(string) string) (opts map[string]string, err error) {
	if cfg.DiscoveryURL, err = discoveryArg("manage", args, getenv); err != nil {
		return nil, err
	}
	heartbeat, err := parseHeartbeat(f.heartbeat)
	if err != nil {
		return nil, err
	}
	if opts, err = parseOpts("--discovery-opt", f.discovOpts); err != nil {
		return nil, err
	}
	cfg.Discovery, err = backends.New(cfg.DiscoveryURL, discovery.Options{Heartbeat: heartbeat, Opts: opts, Logger: cfg.Logger})
	return opts, err
}

// clusterOptions parses --cluster-opt. Invalid numbers are an error; standalone Swarm treated
// them as zero.
func (f *manageFlags) clusterOptions(cfg *daemon.ManageConfig) (overcommit float64, err error) {
	opts, err := parseOpts("--cluster-opt", f.clusterOpts)
	if err != nil {
		return 0, err
	}
	overcommit = 0.05
	for key, value := range opts {
		switch key {
		case "swarm.overcommit":
			if overcommit, err = strconv.ParseFloat(value, 64); err != nil {
				return 0, fmt.Errorf("swarm.overcommit should be a number, not %q", value)
			}
		case "swarm.createretry":
			if cfg.CreateRetry, err = strconv.Atoi(value); err != nil {
				return 0, fmt.Errorf("swarm.createretry should be a number, not %q", value)
			}
			if cfg.CreateRetry < 0 {
				return 0, fmt.Errorf("swarm.createretry can not be negative, %d is invalid", cfg.CreateRetry)
			}
		default:
			return 0, command.Usagef("unknown --cluster-opt %q: use swarm.overcommit or swarm.createretry", key)
		}
	}
	return overcommit, nil
}
