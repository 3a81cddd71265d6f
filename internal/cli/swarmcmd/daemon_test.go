package swarmcmd

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/daemon"
)

func daemonConfig(t *testing.T, env map[string]string, args ...string) (daemon.DaemonConfig, error) {
	t.Helper()
	var f daemonFlags
	cmd := &cobra.Command{Use: "daemon"}
	f.register(cmd)
	if err := cmd.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	return f.config(func(name string) string { return env[name] }, slog.New(slog.DiscardHandler))
}

func TestDaemon_doesNotListenOnTheEnginesSocket(t *testing.T) {
	cfg, err := daemonConfig(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Hosts) != 1 || cfg.Hosts[0] != command.DefaultDaemonHost || cfg.Node.ControlSocket != "/var/lib/skep/control.sock" {
		t.Errorf("defaults: got hosts %v and control socket %s", cfg.Hosts, cfg.Node.ControlSocket)
	}
	dir := t.TempDir()
	link := filepath.Join(dir, "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	_, err = daemonConfig(t, nil, "--engine", "unix://"+dir+"/docker.sock", "-H", "unix://"+link+"/docker.sock")
	if err == nil || !strings.Contains(err.Error(), "the engine's own socket") {
		t.Errorf("the engine's socket behind a symbolic link: got error %v", err)
	}
}

func TestDaemon_takesSecretsFromFilesAndTheEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("\xff\xfef\x00r\x00o\x00m\x00-\x00f\x00i\x00l\x00e\x00\r\x00\n\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := daemonConfig(t, map[string]string{"SKEP_UNLOCK_KEY": "from-env"}, "--join", "10.0.0.1", "--token-file", file)
	if err != nil || cfg.Node.Join == nil || cfg.Node.Join.Token != "from-file" || cfg.Node.UnlockKey != "from-env" {
		t.Errorf("%+v, %v", cfg.Node.Join, err)
	}
	for name, args := range map[string][]string{
		"a place without a token": {"--join", "10.0.0.1"},
		"a token without a place": {"--token", "t"},
		"a token in two places":   {"--join", "10.0.0.1", "--token", "t", "--token-file", file},
		"a file that is missing":  {"--join", "10.0.0.1", "--token-file", file + "x"},
		"a relative state dir":    {"--state-dir", "skep"},
		"a slash in the hostname": {"--hostname", "db/1"},
		"too few ticks":           {"--election-tick", "1"},
		"no duration":             {"--heartbeat-tick", "1"},
	} {
		if _, err := daemonConfig(t, nil, args...); err == nil {
			t.Errorf("daemonConfig accepted %s", name)
		}
	}
}

func TestDaemon_takesAPercentageForImageGC(t *testing.T) {
	for text, want := range map[string]int{"80%": 80, "80": 80, "95 %": 95, "0.8": 0, "0": 0, "96%": 0, "10GB": 0} {
		cfg, err := daemonConfig(t, nil, "--image-gc-threshold", text)
		if cfg.ImageGCThreshold != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %d, %v", text, cfg.ImageGCThreshold, err)
		}
	}
	if _, err := daemonConfig(t, nil, "--image-gc-threshold", "80%", "--engine", "tcp://n1:2376"); err == nil {
		t.Error("accepted an engine on another machine")
	}
}

func TestDaemon_hasLoginsOnlyWithRegistryConfig(t *testing.T) {
	if cfg, err := daemonConfig(t, nil); err != nil || cfg.Login != nil {
		t.Errorf("without the flag: got logins, or the error %v", err)
	}
	_, err := daemonConfig(t, nil, "--registry-config", t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "--registry-config: ") {
		t.Errorf("a directory without config.json: got %v", err)
	}
}

func TestDaemon_takesRunHereFromTheFlagOrElseTheEnvironment(t *testing.T) {
	for _, tc := range []struct {
		env  string
		args []string
		want bool
	}{
		{"", nil, false},
		{"", []string{"--run-here"}, true},
		{"1", nil, true},
		{"true", []string{"--run-here=false"}, false},
	} {
		cfg, err := daemonConfig(t, map[string]string{"SKEP_RUN_HERE": tc.env}, tc.args...)
		if err != nil || cfg.RunHere != tc.want {
			t.Errorf("%+v: got %t, %v", tc, cfg.RunHere, err)
		}
	}
	if _, err := daemonConfig(t, map[string]string{"SKEP_RUN_HERE": "perhaps"}); err == nil {
		t.Error("accepted SKEP_RUN_HERE=perhaps")
	}
}

func TestDaemon_reportsExactlyTheFlagsThatManagersMustShare(t *testing.T) {
	cfg, err := daemonConfig(t, nil, "--allow-run-options=gpus, device,gpus", "--heartbeat-tick=0.2s",
		"--volume-move-limit=1k", "--unlock-key=secret")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"allow-run-options": "device,gpus", "election-tick": "10", "heartbeat-tick": "200ms",
		"strategy": "spread", "volume-move-limit": "1024", "volume-policy": "wait",
	}
	newDaemonCommand().Flags().VisitAll(func(f *pflag.Flag) {
		got, reported := cfg.SharedFlags()[f.Name]
		if got != want[f.Name] || reported != strings.Contains(f.Usage, "same on all managers") {
			t.Errorf("--%s (%s): got %q, want %q", f.Name, f.Usage, got, want[f.Name])
		}
	})
}
