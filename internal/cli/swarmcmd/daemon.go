package swarmcmd

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/configfile"
	"github.com/skep/skep/internal/daemon"
	"github.com/skep/skep/internal/docker/registrylogin"
	"github.com/skep/skep/internal/lib/format"
	"github.com/skep/skep/internal/swarm/agent/imagegc"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
)

// daemonFlags are the unparsed flags of `skep daemon`.
type daemonFlags struct {
	command.ServerFlags
	set             *pflag.FlagSet // to find out which flags were set
	configFile      string
	stateDir        string
	runDir          string
	strategy        string
	volumePolicy    string
	volumeMoveLimit string
	runOptions      string
	engine          string
	hostname        string
	listenAddr      string
	advertiseAddr   string
	controlSocket   string
	join            []string
	token           string
	tokenFile       string
	unlockKey       string
	unlockKeyFile   string
	heartbeatTick   string
	electionTick    int
	engineAPI       string
	noEngineAPI     bool
	auditLog        string
	nodeNames       bool
	runHere         bool
	registryConfig  string
	imageGC         string
	users           userListenFlags
}

// validHostname matches the names that constraints and NODE/NAME can express, up to the length that Linux allows.
var validHostname = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,63}$`)

func newDaemonCommand() *cobra.Command {
	var f daemonFlags
	cmd := &cobra.Command{
		Use:   "daemon [flags]",
		Short: "Run this machine's engine as a node of a swarm",
		Long: `Run this machine's Docker Engine as a node of a swarm.

skep is a proxy in front of the engine. It handles docker swarm, node, service,
stack, secret and config itself, and forwards all other requests to the engine.
Create a swarm with docker swarm init on one machine, then join the others to it.
Each node runs the tasks of services as containers of its engine. They keep running
while skep restarts.

With skep's package, skep socket on starts this command, and lets docker talk to it.

To keep secrets out of the process list, use $SKEP_UNLOCK_KEY and $SKEP_JOIN_TOKEN,
or files, instead of flags.`,
		Example: `  skep daemon
  docker -H unix:///run/skep.sock swarm init
  docker -H unix:///run/skep.sock service create --name web -p 8080:80 nginx
  skep daemon --join 10.0.0.1:2377 --token-file /run/secrets/token`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if runtime.GOOS != "linux" {
				return errors.New("skep daemon needs Linux: run it on the machines of the swarm, and skep ui here")
			}
			if rest, err := configfile.Read(cmd, f.configFile, args); err != nil {
				return err
			} else if len(rest) > 0 {
				return errors.New(`--config: "discovery" is for skep manage`)
			}
			logger, err := command.NewLogger(cmd)
			if err != nil {
				return err
			}
			cfg, err := f.config(os.Getenv, logger)
			if err != nil {
				return err
			}
			done := command.ConnectProcess(cmd, &cfg.Config)
			defer done()
			cfg.PaceGC = os.Getenv("GOGC") == ""
			return daemon.Daemon(cmd.Context(), cfg)
		},
	}
	f.register(cmd)
	return cmd
}

func (f *daemonFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	f.set = flags
	f.Add(flags, "$SKEP_HOST, then "+command.DefaultDaemonHost)
	flags.StringVar(&f.configFile, "config", "", "read flags from this JSON `FILE`: an object whose keys are flag names")
	flags.StringVarP(&f.stateDir, "state-dir", "d", command.DefaultStateDir, "`DIRECTORY` for the node's identity and the swarm's state")
	flags.StringVar(&f.runDir, "run-dir", "/run/skep", "`DIRECTORY` for the secrets and configs of tasks, kept in memory; it must have the same path for the engine")
	flags.StringVar(&f.strategy, "strategy", "spread", "default scheduling `STRATEGY` for services: spread (use many nodes) or binpack (use few nodes); must be the same on all managers")
	flags.StringVar(&f.runOptions, "allow-run-options", "all", "`OPTIONS` of docker run that services may use by the label skep.run: all, none, or a list such as device,gpus; must be the same on all managers")
	flags.StringVar(&f.volumePolicy, "volume-policy", string(skeplabel.VolumeWait),
		"default `POLICY` for a task that cannot run on the node with its named volume: wait, or leave "+
			"(start without the data); "+
			"must be the same on all managers")
	flags.StringVar(&f.volumeMoveLimit, "volume-move-limit", "10GiB",
		"largest `SIZE` of volumes that move with their replica in a drain or for a constraint; 0 moves none; "+
			"must be the same on all managers")
	flags.StringVar(&f.engine, "engine", "unix:///var/run/docker.sock", "`ADDRESS` of this machine's engine: unix:///path or tcp://host:port")
	flags.StringVar(&f.hostname, "hostname", "",
		"`NAME` of this node in the swarm, as in docker node ls and node.hostname (default: the engine's hostname)")
	flags.StringVar(&f.listenAddr, "listen-addr", "", "`ADDRESS` or interface on which a manager listens for other nodes (default 0.0.0.0:2377)")
	flags.StringVar(&f.advertiseAddr, "advertise-addr", "", "`ADDRESS` or interface advertised to other nodes (default: this machine's address, if it has only one)")
	flags.StringVar(&f.controlSocket, "control-socket", "", "`PATH` of the control socket for swarmctl, on managers (default: control.sock in --state-dir)")
	flags.StringArrayVar(&f.join, "join", nil, "`ADDRESS` of a manager whose swarm to join, unless this node is already in a swarm; can be repeated for more managers")
	flags.StringVar(&f.token, "token", "", "join `TOKEN`; --token-file or $SKEP_JOIN_TOKEN are safer")
	flags.StringVar(&f.tokenFile, "token-file", "", "`FILE` with the join token")
	flags.StringVar(&f.unlockKey, "unlock-key", "", "unlock `KEY` of a locked manager; --unlock-key-file or $SKEP_UNLOCK_KEY are safer")
	flags.StringVar(&f.unlockKeyFile, "unlock-key-file", "", "`FILE` with the unlock key")
	flags.StringVar(&f.engineAPI, "engine-api", "full", "access of the swarm's managers to this machine's engine API: full, read (read-only) or none")
	flags.BoolVar(&f.noEngineAPI, "no-engine-api", false, "same as --engine-api none")
	flags.StringVar(&f.auditLog, "audit-log", "",
		"`FILE` for the audit log of changes and denied requests, or none (default: audit.log in --state-dir)")
	flags.StringVar(&f.registryConfig, "registry-config", "",
		"`PATH` of a config.json of Docker, or its directory; its credential helpers and logins are used "+
			"when a service's own login is missing or refused (default: none is read)")
	flags.StringVar(&f.imageGC, "image-gc-threshold", "",
		"remove old images that skep pulled for tasks while more than this `PERCENT` of the disk with the engine's "+
			"images is used, by any files, as df shows it; for example 80% (default: remove none)")
	f.users.register(flags)
	command.RegisterNodeNames(flags, &f.nodeNames)
	flags.BoolVar(&f.runHere, "run-here", false,
		"on a manager, keep the containers of docker run on this machine, unless a constraint or their data "+
			"requires another node (default: $SKEP_RUN_HERE)")
	flags.StringVar(&f.heartbeatTick, "heartbeat-tick", "100ms", "`DURATION` between heartbeats of the Raft leader; must be the same on all managers")
	flags.IntVar(&f.electionTick, "election-tick", 10, "`NUMBER` of missed heartbeats after which a new leader is elected; must be the same on all managers")
}

func (f *daemonFlags) volumeSettings() (localvolume.Settings, error) {
	policy, err := skeplabel.ParseVolumePolicy(f.volumePolicy)
	if err != nil {
		return localvolume.Settings{}, command.Usagef("--volume-policy: %w", err)
	}
	limit, err := units.RAMInBytes(f.volumeMoveLimit)
	if err != nil || limit < 0 {
		return localvolume.Settings{}, command.Usagef("--volume-move-limit: want a size such as 500MiB or 10GiB, not %q",
			f.volumeMoveLimit)
	}
	return localvolume.Settings{Policy: policy, MoveLimit: limit}, nil
}

// imageGCThreshold returns the percentage of --image-gc-threshold, or 0 without the flag.
func (f *daemonFlags) imageGCThreshold() (int, error) {
	if f.imageGC == "" {
		return 0, nil
	}
	percent, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(f.imageGC, "%")))
	if err != nil || percent < 1 || percent > imagegc.MaxThreshold {
		return 0, command.Usagef("--image-gc-threshold: want a whole percentage from 1%% to %d%%, such as 80%%, not %q",
			imagegc.MaxThreshold, f.imageGC)
	}
	if !strings.HasPrefix(f.engine, "unix://") {
		return 0, command.Usagef("--image-gc-threshold needs an engine at a unix:// address: "+
			"skep cannot measure the disk of %s", f.engine)
	}
	return percent, nil
}

// runsHere returns the value of --run-here, or else that of its environment variable.
func (f *daemonFlags) runsHere(getenv func(string) string) (bool, error) {
	text := getenv("SKEP_RUN_HERE")
	if text == "" || f.set.Changed("run-here") {
		return f.runHere, nil
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("$SKEP_RUN_HERE should be true or false, not %q", text)
	}
	return on, nil
}

// config validates the flags and returns the configuration.
func (f *daemonFlags) config(getenv func(string) string, logger *slog.Logger) (daemon.DaemonConfig, error) {
	cfg := daemon.DaemonConfig{Config: f.ServerConfig(), Engine: f.engine, RunDir: f.runDir, NodeNames: f.nodeNames, Logger: logger}
	if err := f.TLS.Check(); err != nil {
		return cfg, err
	}
	if err := command.CheckStateDir(f.stateDir); err != nil {
		return cfg, err
	}
	if f.hostname != "" && !validHostname.MatchString(f.hostname) {
		return cfg, command.Usagef("--hostname should be a name such as db-1, of up to 64 letters, digits, dots, hyphens "+
			"and underscores, not %q", f.hostname)
	}
	cfg.Hostname = f.hostname
	if len(cfg.Hosts) == 0 {
		cfg.Hosts = command.HostsOf(getenv, command.DefaultDaemonHost)
	}
	for _, host := range cfg.Hosts {
		if sameSocket(host, f.engine) {
			return cfg, fmt.Errorf("-H %s is the engine's own socket: choose another address for skep, or move the engine and set --engine to its new address", host)
		}
	}
	var err error
	if cfg.ShutdownTimeout, err = f.Grace(); err != nil {
		return cfg, err
	}
	cfg.Node = node.Config{
		Dir: f.stateDir, Listen: f.listenAddr, Advertise: f.advertiseAddr, ControlSocket: f.controlSocket,
		ElectionTicks: f.electionTick, Strategy: f.strategy, Logger: logger,
	}
	if cfg.Node.RunOptions, err = runoptions.ParsePolicy(f.runOptions); err != nil {
		return cfg, command.Usagef("--allow-run-options: %w", err)
	}
	if err := f.users.apply(&cfg); err != nil {
		return cfg, err
	}
	if cfg.Node.Volumes, err = f.volumeSettings(); err != nil {
		return cfg, err
	}
	if cfg.ImageGCThreshold, err = f.imageGCThreshold(); err != nil {
		return cfg, err
	}
	if cfg.RunHere, err = f.runsHere(getenv); err != nil {
		return cfg, err
	}
	if f.registryConfig != "" {
		logins, err := registrylogin.Open(f.registryConfig)
		if err != nil {
			return cfg, fmt.Errorf("--registry-config: %w", err)
		}
		cfg.Login = logins.NodeLogin
	}
	// Docker Engine reads the same variable for its own swarm mode.
	cfg.PreferLocalImages = getenv("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE") == "1"
	if f.strategy != "spread" && f.strategy != "binpack" {
		return cfg, command.Usagef("--strategy should be spread or binpack, not %q", f.strategy)
	}
	if !filepath.IsAbs(f.runDir) {
		return cfg, command.Usagef("--run-dir %s: use an absolute path, because the engine uses it, too", f.runDir)
	}
	if err := format.CheckDir(f.runDir, "skep run 1"); err != nil {
		return cfg, err
	}
	if cfg.EngineAPI, err = f.access(); err != nil {
		return cfg, err
	}
	switch f.auditLog {
	case "":
		cfg.AuditLog = filepath.Join(f.stateDir, "audit.log")
	case "none":
	default:
		cfg.AuditLog = f.auditLog
	}
	if cfg.Node.ControlSocket == "" {
		cfg.Node.ControlSocket = filepath.Join(f.stateDir, command.ControlSocket)
	}
	if cfg.Node.Tick, err = time.ParseDuration(f.heartbeatTick); err != nil || cfg.Node.Tick < 10*time.Millisecond {
		return cfg, command.Usagef("--heartbeat-tick should be a duration of at least 10ms, not %q", f.heartbeatTick)
	}
	if f.electionTick < 3 {
		return cfg, command.Usagef("--election-tick should be at least 3, not %d: a single late heartbeat would trigger an election", f.electionTick)
	}
	if cfg.Node.UnlockKey, err = command.Secret("--unlock-key", f.unlockKey, f.unlockKeyFile, getenv("SKEP_UNLOCK_KEY")); err != nil {
		return cfg, err
	}
	token, err := command.Secret("--token", f.token, f.tokenFile, getenv("SKEP_JOIN_TOKEN"))
	if err != nil {
		return cfg, err
	}
	switch {
	case len(f.join) > 0 && token == "":
		return cfg, command.Usagef("--join needs a token: docker swarm join-token manager, or worker, shows one on a manager")
	case len(f.join) > 0:
		cfg.Node.Join = &node.JoinRequest{RemoteAddrs: f.join, Token: token}
	case f.token != "" || f.tokenFile != "":
		return cfg, command.Usagef("--token needs the address of a manager: set it with --join")
	}
	return cfg, nil
}

// access returns which requests managers may send to the engine.
func (f *daemonFlags) access() (engineproxy.Access, error) {
	switch access := engineproxy.Access(f.engineAPI); {
	case access != engineproxy.Full && access != engineproxy.Read && access != engineproxy.None:
		return "", command.Usagef("--engine-api should be full, read or none, not %q", f.engineAPI)
	case f.noEngineAPI:
		return engineproxy.None, nil
	default:
		return access, nil
	}
}

// sameSocket reports whether two addresses refer to the same unix socket.
func sameSocket(a, b string) bool {
	pathA, okA := strings.CutPrefix(a, "unix://")
	pathB, okB := strings.CutPrefix(b, "unix://")
	return okA && okB && realPath(pathA) == realPath(pathB)
}

// realPath resolves symbolic links in the directory of path. The socket itself may not exist
// yet.
func realPath(path string) string {
	folder, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return filepath.Clean(path)
	}
	return filepath.Join(folder, filepath.Base(path))
}
