//go:build linux

package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/client"
)

const (
	bootTimeout   = time.Minute
	engineTimeout = 3 * time.Minute // many engines may start concurrently on few cores
	pingTimeout   = 2 * time.Second
)

// findDockerd returns the absolute path of the engine to use.
func findDockerd(chosen string) (string, error) {
	if chosen == "" {
		chosen = os.Getenv("DOCKERD")
	}
	if chosen != "" {
		path, err := exec.LookPath(chosen)
		if err != nil {
			return "", fmt.Errorf("dockerd: %w", err)
		}
		return filepath.Abs(path)
	}
	// The engine is a system daemon, whose directory is often missing in a user's PATH.
	for _, path := range []string{"dockerd", "/usr/sbin/dockerd", "/usr/local/sbin/dockerd", "/usr/bin/dockerd", "/usr/local/bin/dockerd"} {
		if found, err := exec.LookPath(path); err == nil {
			return filepath.Abs(found)
		}
	}
	return "", errors.New("no dockerd here: install Docker Engine (apt-get install docker.io), or name one in $DOCKERD")
}

// dockerdArgs returns the arguments of a machine's engine.
func (l layout) dockerdArgs(m *machineState, addr netip.Addr) []string {
	args := []string{
		m.Dockerd,
		"--data-root", l.data(m.Name),
		// On a real machine this is in /run as well, which is lost on a power failure.
		"--exec-root", "/run/docker",
		"--pidfile", "/run/docker.pid",
		"--host", "unix:///run/docker.sock",
		"--host", "unix://" + l.socket(m.Name),
		// Plain HTTP is sufficient, because only the LAN can connect. Engines from version 27 on
		// require an explicit --tls=false.
		"--host", "tcp://" + netip.AddrPortFrom(addr, enginePort).String(), "--tls=false",
		// The systemd driver needs a running systemd.
		"--exec-opt", "native.cgroupdriver=cgroupfs",
		"--cgroup-parent", l.machineCgroup(m.Name),
		// The LAN has no IPv6, and its firewall is a quarter of the processor time of a start.
		"--ip6tables=false",
	}
	for _, label := range m.Labels {
		args = append(args, "--label", label)
	}
	return append(args, m.Flags...)
}

// dockerdEnv returns the environment of an engine. It does not include the caller's, which may
// configure proxies.
func dockerdEnv(dockerd string) []string {
	path := []string{filepath.Dir(dockerd), os.Getenv("PATH"), "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	return []string{
		"PATH=" + strings.Join(path, ":"),
		"HOME=/root",
		// Otherwise an engine in swarm mode contacts the registry first, which takes five seconds
		// per task without one.
		"DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1",
	}
}

// startEngine starts a machine's dockerd and waits until it responds.
func (x *session) startEngine(ctx context.Context, m *machineState, addr netip.Addr) error {
	if err := x.clearStale(m); err != nil {
		return err
	}
	logged := fileSize(x.log(m.Name))
	helper := helperArgs("start", append(m.Init.args(), x.log(m.Name))...)
	if _, err := x.runHelper(ctx, dockerdEnv(m.Dockerd), append(helper, x.dockerdArgs(m, addr)...)...); err != nil {
		return fmt.Errorf("start dockerd: %w", err)
	}
	if err := x.awaitEngine(ctx, m); err != nil {
		return err
	}
	return x.waitEngine(ctx, m, logged) // returns the error if dockerd has already exited
}

// appearTimeout is how long a started program may have no command line, while the kernel reads it
// from a busy disk.
const appearTimeout = 10 * time.Second

// awaitEngine finds the process of an engine that was just started. If it has already exited, there
// is no error.
func (x *session) awaitEngine(ctx context.Context, m *machineState) (err error) {
	_ = poll(ctx, appearTimeout, func() bool {
		m.Engine, err = x.findEngine(m.Name, m.Init)
		return err != nil || m.Engine.PID != 0
	})
	return err
}

// waitEngine waits until the engine responds. logged is the offset in the log at which this start
// begins.
func (x *session) waitEngine(ctx context.Context, m *machineState, logged int64) error {
	engine, err := client.New(client.WithHost("unix://" + x.socket(m.Name)))
	if err != nil {
		return err
	}
	defer engine.Close()
	up := false
	settled := func() bool {
		ctx, cancel := context.WithTimeout(ctx, pingTimeout)
		defer cancel()
		_, err := engine.Ping(ctx, client.PingOptions{})
		up = err == nil
		return up || !m.Engine.alive()
	}
	err = poll(ctx, engineTimeout, settled)
	if err == nil && !up {
		m.Engine = process{}
		err = errors.New("it ended")
	}
	if err != nil {
		return fmt.Errorf("dockerd did not come up: %w; the end of %s:\n%s", err, x.log(m.Name), tail(x.log(m.Name), logged))
	}
	return nil
}

// clearStale removes files of a dead engine that would break a new one: pid files, whose pids are
// soon reused in a small machine.
func (l layout) clearStale(m *machineState) error {
	root := filepath.Join("/proc", strconv.Itoa(m.Init.PID), "root")
	stale := []string{l.socket(m.Name), filepath.Join(root, "run/docker.pid")}
	ns := namespaceOf(m.Init.PID, "pid")
	left, err := processes(func(pid int) bool {
		st, err := readStat(pid)
		return err == nil && st.comm == "containerd" && namespaceOf(pid, "pid") == ns
	})
	if err != nil {
		return err
	}
	if len(left) == 0 { // otherwise the new engine adopts containerd
		stale = append(stale, filepath.Join(root, "run/docker/containerd/containerd.pid"))
	}
	for _, path := range stale {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove stale file: %w", err)
		}
	}
	return nil
}

// runHelper runs the skep executable as a helper and returns its output.
func (x *session) runHelper(ctx context.Context, env []string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, x.cfg.Exe, args...)
	cmd.Env = env
	cmd.ExtraFiles = []*os.File{x.lockedFile}
	cmd.WaitDelay = time.Second
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		said := strings.TrimSpace(stderr.String())
		if said == "" {
			return nil, fmt.Errorf("%s: %w", x.cfg.Exe, errors.Join(err, ctx.Err()))
		}
		return nil, errors.New(strings.TrimPrefix(said, "skep: "))
	}
	return stdout.Bytes(), nil
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// tail returns the last lines of a file, starting at offset.
func tail(path string, offset int64) string {
	const lines, most = 15, 8 << 10
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	data, err := io.ReadAll(io.NewSectionReader(f, max(offset, fileSize(path)-most), most))
	if err != nil {
		return err.Error()
	}
	all := slices.Collect(strings.Lines(string(data)))
	return strings.TrimSpace(strings.Join(all[max(0, len(all)-lines):], ""))
}
