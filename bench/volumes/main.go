// Volumes measures `skep volume move` beside tar, and the memory that a move takes.
//
//	make build; sudo go run ./bench/volumes
//
// It starts a lab of three machines, each with a Docker Engine and a `skep daemon`. A volume moves from one worker
// to the other, through the leader. tar copies the same files between the same machines over TLS: through a relay
// on the leader's machine, and directly. Like a move, it keeps attributes and holes, and ends with a sync of the
// target's file system. Unlike a move, it verifies nothing. The files are in the source's page cache, and no task
// runs, so the figures do not include stopping and starting one.
//
// The goal for large files is at most 1.5 times the time of tar through the relay. The lab is removed at the end.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// The machines.
const (
	leader = "n1"
	source = "n2"
	target = "n3"
)

const image = "hello:1"

func main() {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		exitOn(runInMachine(os.Args[1], os.Args[2:]))
		return
	}
	var b bench
	flag.IntVar(&b.runs, "runs", 3, "number of measurements of each path")
	flag.IntVar(&b.size, "size", 1024, "MiB in large files; a quarter of it is measured too")
	flag.IntVar(&b.files, "files", 100_000, "number of small files; a quarter of it is measured too")
	flag.StringVar(&b.exe, "skep", "bin/skep", "the skep executable to measure (make build)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	exitOn(err)
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench/volumes:", err)
		os.Exit(1)
	}
}

type bench struct {
	runs, size, files int
	exe, self         string

	dir     string
	lab     *lab.Lab
	daemons []*exec.Cmd
}

func (b *bench) run(ctx context.Context) (err error) {
	b.exe, err = filepath.Abs(b.exe)
	if err != nil {
		return err
	}
	b.self, err = os.Executable()
	if err != nil {
		return err
	}
	b.dir, err = os.MkdirTemp("", "bvo")
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	images, err := b.saveImage(ctx)
	if err != nil {
		return err
	}
	b.lab, err = lab.New(lab.Config{Name: "bvo", Dir: filepath.Join(b.dir, "lab"), Exe: b.exe, Images: []string{images}})
	if err != nil {
		return err
	}
	defer func() {
		for _, cmd := range b.daemons {
			_ = cmd.Process.Signal(syscall.SIGTERM)
			_ = cmd.Wait() // it was terminated
		}
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		err = errors.Join(err, b.lab.Down(ctx))
	}()
	if err := b.lab.Up(ctx, 3); err != nil {
		return err
	}
	if err := b.createSwarm(ctx); err != nil {
		return err
	}
	if err := b.startDaemon(target, b.self, "receive", b.address(target)); err != nil {
		return err
	}
	if err := b.startDaemon(leader, b.self, "relay", b.address(leader), b.address(target)); err != nil {
		return err
	}
	return b.compare(ctx)
}

func (b *bench) saveImage(ctx context.Context) (tar string, err error) {
	exe, tar := filepath.Join(b.dir, "hello"), filepath.Join(b.dir, "hello.tar")
	build := exec.CommandContext(ctx, "go", "build", "-o", exe, "./demo/hello")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if _, err := output(build); err != nil {
		return "", err
	}
	text, err := os.ReadFile(exe)
	if err != nil {
		return "", err
	}
	return tar, labtest.SaveImage(tar, map[string][]byte{"hello": text}, image)
}

func (b *bench) socket(machine string) string { return filepath.Join(b.dir, machine+".sock") }

func (b *bench) ip(machine string) string {
	for _, m := range b.lab.Machines() {
		if m.Name == machine {
			return m.Addr.String()
		}
	}
	return ""
}

// address returns where a machine listens for tar.
func (b *bench) address(machine string) string { return b.ip(machine) + ":2400" }

// startDaemon starts a program on a machine. It runs until the end of the benchmark: a context would end it before
// the lab.
func (b *bench) startDaemon(machine, program string, args ...string) error {
	cmd := b.lab.Command(context.Background(), machine, program, args...)
	if err := cmd.Start(); err != nil {
		return err
	}
	b.daemons = append(b.daemons, cmd)
	return nil
}

// docker runs the docker command on the skep daemon of a machine.
func (b *bench) docker(ctx context.Context, machine string, args ...string) (string, error) {
	return output(exec.CommandContext(ctx, "docker", append([]string{"-H", "unix://" + b.socket(machine)}, args...)...))
}

func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func (b *bench) createSwarm(ctx context.Context) error {
	for _, m := range []string{leader, source, target} {
		err := b.startDaemon(m, b.exe, "daemon", "-H", "unix://"+b.socket(m), "--state-dir", filepath.Join(b.dir, m))
		if err != nil {
			return err
		}
		if err := b.retryDocker(ctx, m, "version"); err != nil {
			return err
		}
	}
	if _, err := b.docker(ctx, leader, "swarm", "init", "--advertise-addr", b.ip(leader)); err != nil {
		return err
	}
	token, err := b.docker(ctx, leader, "swarm", "join-token", "--quiet", "worker")
	if err != nil {
		return err
	}
	for _, m := range []string{source, target} {
		if _, err := b.docker(ctx, m, "swarm", "join", "--token", token, b.ip(leader)+":2377"); err != nil {
			return err
		}
	}
	return nil
}

// retryDocker runs the docker command until it succeeds, for up to a minute.
func (b *bench) retryDocker(ctx context.Context, machine string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		_, err := b.docker(ctx, machine, args...)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
