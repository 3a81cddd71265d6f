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
	"slices"
	"strings"
	"syscall"

	"github.com/skep/skep/bench/labswarm"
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

	dir   string
	swarm *labswarm.Swarm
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
	b.swarm, err = labswarm.Start(ctx, labswarm.Config{
		Name: "bvo", Exe: b.exe, Dir: b.dir, Workers: 2, Images: []string{images}, WithoutRegistry: true,
	})
	defer func() { err = errors.Join(err, b.swarm.Remove()) }()
	if err != nil {
		return err
	}
	if err := b.swarm.StartDaemon(target, b.self, "receive", b.address(target)); err != nil {
		return err
	}
	if err := b.swarm.StartDaemon(leader, b.self, "relay", b.address(leader), b.address(target)); err != nil {
		return err
	}
	return b.compare(ctx)
}

func (b *bench) saveImage(ctx context.Context) (tar string, err error) {
	hello, err := labswarm.Hello(ctx, b.dir)
	if err != nil {
		return "", err
	}
	tar = filepath.Join(b.dir, "hello.tar")
	return tar, labtest.SaveImage(tar, map[string][]byte{"hello": hello}, image)
}

// index returns a machine's position in the lab and among the swarm's hosts.
func index(machine string) int { return slices.Index([]string{leader, source, target}, machine) }

// host returns the address of a machine's skep daemon, as in DOCKER_HOST.
func (b *bench) host(machine string) string { return b.swarm.Hosts[index(machine)] }

// address returns where a machine listens for tar.
func (b *bench) address(machine string) string {
	return b.swarm.Lab.Machines()[index(machine)].Addr.String() + ":2400"
}

// docker runs the docker command on the skep daemon of a machine.
func (b *bench) docker(ctx context.Context, machine string, args ...string) (string, error) {
	return output(exec.CommandContext(ctx, "docker", append([]string{"-H", b.host(machine)}, args...)...))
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

// retryDocker runs the docker command until it succeeds.
func (b *bench) retryDocker(ctx context.Context, machine string, args ...string) error {
	return labswarm.Retry(ctx, func() error {
		_, err := b.docker(ctx, machine, args...)
		return err
	})
}
