package standalonecmd

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/daemon"
)

// manageError checks a command line of `skep manage`, and returns the error.
func manageError(t *testing.T, env map[string]string, args ...string) error {
	t.Helper()
	_, err := manageConfig(t, env, args...)
	return err
}

// manageConfig returns the configuration for a command line of `skep manage`.
func manageConfig(t *testing.T, env map[string]string, args ...string) (cfg daemon.ManageConfig, err error) {
	t.Helper()
	var f manageFlags
	cmd := &cobra.Command{Use: "manage", SilenceErrors: true, SilenceUsage: true, Args: cobra.ArbitraryArgs}
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	f.register(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		cfg, err = f.config(args, func(name string) string { return env[name] }, slog.New(slog.DiscardHandler))
		return err
	}
	cmd.SetArgs(args)
	return cfg, cmd.Execute()
}

func TestManage_standaloneSwarmMeansNodeNamesToo(t *testing.T) {
	for args, want := range map[string]struct{ standalone, nodeNames bool }{
		"":                                      {false, false},
		"--node-names":                          {false, true},
		"--standalone-swarm":                    {true, true},
		"--standalone-swarm --node-names=false": {true, false},
	} {
		cfg, err := manageConfig(t, nil, append(strings.Fields(args), "nodes://10.0.0.1:2375")...)
		if err != nil || cfg.StandaloneSwarm != want.standalone || cfg.NodeNames != want.nodeNames {
			t.Errorf("%q: standalone %t, node names %t, %v; want %+v", args, cfg.StandaloneSwarm, cfg.NodeNames, err, want)
		}
	}
}

func TestManage_reportsInvalidFlags(t *testing.T) {
	const nodes = "nodes://10.0.0.1:2375"
	for _, tc := range []struct {
		name string
		args []string
		want string // the error; "" for none
	}{
		{"all defaults are good", []string{nodes}, ""},
		{"discovery is required", nil, "discovery required to manage a cluster. See 'skep manage --help'."},
		{"certificates need a switch", []string{"--tlscert", "c", nodes}, "--tlscert, --tlskey and --tlscacert require the use of either --tls or --tlsverify"},
		{"TLS goes before all else", []string{"--tls", "--engine-refresh-min-interval", "x"}, "--tlscert and --tlskey must be provided when using --tls"},
		{"refresh interval is no duration", []string{"--engine-refresh-min-interval", "x", nodes}, "min refresh interval should be a positive number"},
		{"refresh interval is negative", []string{"--engine-refresh-min-interval", "-1s", nodes}, "min refresh interval should be a positive number"},
		{"max is below min", []string{"--engine-refresh-min-interval", "2m", nodes}, "max refresh interval cannot be less than min refresh interval"},
		{"the previous name of a flag", []string{"--engine-refresh-retry", "4", nodes}, "--engine-refresh-retry is deprecated. Use --engine-failure-retry"},
		{"no retries", []string{"--engine-failure-retry", "0", nodes}, "invalid failure retry count"},
		{"heartbeat is too short", []string{"--heartbeat", "1ms", nodes}, "--heartbeat should be at least one second"},
		{"discovery option without a value", []string{"--discovery-opt", "x", nodes}, "--discovery-opt must contain key=value strings"},
		{"Mesos", []string{"-c", "mesos-experimental", nodes}, `unsupported cluster "mesos-experimental": ` +
			"Docker Swarm itself removed this driver in 1.2.9; " +
			"leave out --cluster-driver, and name the engines by discovery"},
		{"unknown driver", []string{"-c", "mesos", nodes}, `unsupported cluster "mesos"`},
		{"unknown strategy", []string{"--strategy", "best", nodes}, `strategy not supported: "best" (use spread, binpack or random)`},
		{"cluster option without a value", []string{"--cluster-opt", "swarm.overcommit", nodes}, "--cluster-opt must contain key=value strings"},
		{"overcommit of minus all", []string{"--cluster-opt", "swarm.overcommit=-2", nodes}, "swarm.overcommit should be larger than -1, -2.000000 is invalid"},
		{"overcommit is no number", []string{"--cluster-opt", "swarm.overcommit=x", nodes}, `swarm.overcommit should be a number, not "x"`},
		{"createretry is negative", []string{"--cluster-opt", "swarm.createretry=-1", nodes}, "swarm.createretry can not be negative, -1 is invalid"},
		{"replication without an address", []string{"--replication", nodes}, "--advertise address must be provided when using --leader-election"},
		{"replication with an incomplete address", []string{"--replication", "--advertise", "10.0.0.1", nodes}, "--advertise should be of the form ip:port or hostname:port"},
		{"replication for no time", []string{"--replication", "--addr", "10.0.0.1:2375", "--replication-ttl", "0s", nodes}, "--replication-ttl should be a positive number"},
		{"replication for how long", []string{"--replication", "--addr", "10.0.0.1:2375", "--replication-ttl", "x", nodes}, `invalid --replication-ttl: time: invalid duration "x"`},
		{"replication without a store", []string{"--replication", "--addr", "10.0.0.1:2375", nodes}, "Leader election is only supported with consul, etcd and zookeeper discovery."},
		{"no time to stop", []string{"--shutdown-timeout", "0s", nodes}, `--shutdown-timeout should be a positive duration such as 10s, not "0s"`},
		{"state somewhere", []string{"--state-dir", "here", nodes}, `--state-dir should be an absolute path, not "here"`},
		{"a repeated filter", []string{"-f", "health", "-f", "health", nodes}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := ""
			if err := manageError(t, nil, tc.args...); err != nil {
				got = err.Error()
			}
			if got != tc.want {
				t.Errorf("got  %q\nwant %q", got, tc.want)
			}
		})
	}
}

// All flags are invalid at first; each step corrects the one that was reported.
func TestManage_validatesFlagsInTheOrderOfStandaloneSwarm(t *testing.T) {
	flags := []struct{ flag, bad, good, want string }{
		{"--tlscert", "c", "", "--tlscert, --tlskey and --tlscacert require"},
		{"--engine-refresh-min-interval", "0s", "30s", "min refresh interval should be a positive number"},
		{"--engine-refresh-max-interval", "soon", "60s", "max refresh interval cannot be less than min refresh interval"},
		{"--engine-refresh-retry", "5", "3", "--engine-refresh-retry is deprecated"},
		{"--engine-failure-retry", "-1", "3", "invalid failure retry count"},
		{"DISCOVERY", "", "bogus://x", "discovery required to manage a cluster"},
		{"--heartbeat", "often", "0.5s", "invalid --heartbeat: "},
		{"--heartbeat", "0.5s", "60s", "--heartbeat should be at least one second"},
		{"--discovery-opt", "x", "x=y", "--discovery-opt must contain key=value strings"},
		{"DISCOVERY", "bogus://x", "a:1", "discovery service not supported"},
		{"--strategy", "best", "spread", "strategy not supported"},
		{"--filter", "best", "health", "filter not supported"},
		{"--cluster-driver", "mesos", "swarm", "unsupported cluster"},
		{"--cluster-opt", "swarm.overcommit", "swarm.overcommit=x", "--cluster-opt must contain key=value strings"},
		{"--cluster-opt", "swarm.overcommit=x", "swarm.overcommit=-1", "swarm.overcommit should be a number"},
		{"--cluster-opt", "swarm.overcommit=-1", "swarm.overcommit=-0.5", "swarm.overcommit should be larger than -1, -1.000000 is invalid"},
	}
	now := map[string]string{}
	for i := len(flags) - 1; i >= 0; i-- {
		now[flags[i].flag] = flags[i].bad
	}
	for i := 0; ; i++ {
		var args []string
		for flag, value := range now {
			switch {
			case flag == "DISCOVERY" && value != "":
				args = append(args, value)
			case flag != "DISCOVERY" && value != "":
				args = append(args, flag+"="+value)
			}
		}
		err := manageError(t, nil, args...)
		if i == len(flags) {
			if err != nil {
				t.Errorf("got error %v for valid flags", err)
			}
			return
		}
		if err == nil || !strings.HasPrefix(err.Error(), flags[i].want) {
			t.Fatalf("got %v, want %q", err, flags[i].want)
		}
		now[flags[i].flag] = flags[i].good
	}
}

func TestManage_namesTheFiltersItKnows(t *testing.T) {
	err := manageError(t, nil, "-f", "best", "nodes://10.0.0.1:2375")
	if err == nil || !strings.HasPrefix(err.Error(), "filter not supported") || !strings.Contains(err.Error(), "constraint") {
		t.Errorf("got %v", err)
	}
}

func TestManage_takesDiscoveryFromTheEnvironment(t *testing.T) {
	for _, name := range []string{"SKEP_DISCOVERY", "SWARM_DISCOVERY"} {
		if err := manageError(t, map[string]string{name: "nodes://10.0.0.1:2375"}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Problems that do not prevent discovery are logged.
func TestManage_logsDiscoveryWarnings(t *testing.T) {
	var f manageFlags
	f.register(&cobra.Command{})
	var log bytes.Buffer
	cfg, err := f.config([]string{"file:///no/such/directory/engines"}, noEnv, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	updates := cfg.Discovery.Watch(ctx)
	<-updates // the directory was to be watched before it
	cancel()
	for range updates {
		// Until it is closed.
	}
	if !strings.Contains(log.String(), "changes are noticed at each heartbeat only") {
		t.Errorf("the log lacks the discovery warning: %q", log.String())
	}
}

func TestManage_warnsOfAnAdvertisedAddressWithoutReplication(t *testing.T) {
	var f manageFlags
	f.register(&cobra.Command{})
	f.advertise = "10.0.0.1:4000"
	var log bytes.Buffer
	_, err := f.config([]string{"nodes://10.0.0.1:2375"}, noEnv, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil || !strings.Contains(log.String(), "no effect without --replication") {
		t.Errorf("got %v, and the log %q", err, log.String())
	}
}

func TestHostsOf_readsTheEnvironmentOrTakesLoopback(t *testing.T) {
	env := map[string]string{"SWARM_HOST": "tcp://127.0.0.1:1, unix:///x"}
	if got := command.HostsOf(func(n string) string { return env[n] }, ""); len(got) != 2 || got[1] != "unix:///x" {
		t.Errorf("got %v", got)
	}
	if got := command.HostsOf(func(string) string { return "" }, "tcp://127.0.0.1:2375"); len(got) != 1 || got[0] != "tcp://127.0.0.1:2375" {
		t.Errorf("got %v", got)
	}
}

func TestManage_warnsOfANegativeOvercommit(t *testing.T) {
	for value, warned := range map[string]bool{"-0.5": true, "0": false, "0.05": false} {
		var log bytes.Buffer
		var f manageFlags
		cmd := &cobra.Command{Use: "manage"}
		f.register(cmd)
		if err := cmd.ParseFlags([]string{"--cluster-opt", "swarm.overcommit=" + value}); err != nil {
			t.Fatal(err)
		}
		_, err := f.config([]string{"nodes://10.0.0.1:2375"}, func(string) string { return "" }, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil || strings.Contains(log.String(), "level=WARN") != warned {
			t.Errorf("swarm.overcommit=%s: %v\n%s", value, err, log.String())
		}
	}
}
