package labtest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// CLI is a docker command-line client.
type CLI struct {
	Path    string
	Version string
}

// CLIs finds the clients on this machine: first the one in PATH, then those in the usual places, the
// one next to $DOCKERD, and those in $SKEP_TEST_DOCKER_CLIS.
func CLIs() []CLI {
	paths := []string{"docker", "/usr/local/bin/docker", "/usr/bin/docker", filepath.Join(filepath.Dir(os.Getenv("DOCKERD")), "docker")}
	paths = append(paths, filepath.SplitList(os.Getenv("SKEP_TEST_DOCKER_CLIS"))...)
	var found []CLI
	for _, path := range paths {
		path, err := exec.LookPath(path)
		if err == nil {
			path, err = filepath.EvalSymlinks(path)
		}
		if err != nil || slices.ContainsFunc(found, func(c CLI) bool { return c.Path == path }) {
			continue
		}
		out, err := exec.Command(path, "--version").Output()
		if version := regexp.MustCompile(`\d+\.\d+\.\d+`).FindString(string(out)); err == nil && version != "" {
			found = append(found, CLI{path, version})
		}
	}
	return found
}

// Command returns a docker command for the API at host. The client keeps its files in home.
func (c CLI) Command(ctx context.Context, host, home string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Path, args...)
	cmd.Env = append(os.Environ(), "HOME="+home, "DOCKER_HOST="+host, "DOCKER_CLI_HINTS=false", "GOMAXPROCS=1")
	return cmd
}

// outputTimeout detects hangs. It does not measure speed.
const outputTimeout = 2 * time.Minute

// Output runs a docker command and returns its output. The error has all that the command has printed.
func (c CLI) Output(host, home string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), outputTimeout)
	defer cancel()
	out, complaint, err := RunDocker(func() *exec.Cmd { return c.Command(ctx, host, home, args...) })
	if err != nil {
		return "", fmt.Errorf("docker -H %s %s: %w: %s%s", host, strings.Join(args, " "), err, out, complaint)
	}
	return strings.TrimSpace(out), nil
}

// maxAttempts is how often RunDocker runs a command.
const maxAttempts = 3

// RunDocker runs the docker command that newCommand returns, and repeats it after "update out of
// sequence", as scripts do. The client reads an object and then updates it, and the swarm may have changed
// it in between: a node may have renewed its certificate, for example.
func RunDocker(newCommand func() *exec.Cmd) (stdout, stderr string, err error) {
	for attempt := 1; ; attempt++ {
		var out, complaint bytes.Buffer
		cmd := newCommand()
		cmd.Stdout, cmd.Stderr = &out, &complaint
		err := cmd.Run()
		if err == nil || attempt == maxAttempts || !strings.Contains(complaint.String(), "update out of sequence") {
			return out.String(), complaint.String(), err
		}
	}
}
