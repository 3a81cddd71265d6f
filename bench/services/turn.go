package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/skep/skep/internal/lab"
)

// turn measures the rows of one system once, in a new cluster.
type turn struct {
	*bench
	system  system
	cluster cluster // nil for the engines alone
	daemons []*exec.Cmd
	clients []io.Closer
	off     []string // machines without power
	cgroups []string // to be removed at the end
}

// cluster is an orchestrator on all machines, with at most one service. Requests go to the first manager,
// unless a method takes the index of one.
type cluster interface {
	create(ctx context.Context, want service) error
	// change sets the replicas and the image.
	change(ctx context.Context, manager int, want service) error
	remove(ctx context.Context) error
	// countRunning takes less processor time from the containers than listRunning.
	countRunning(ctx context.Context) (int, error)
	listRunning(ctx context.Context, manager int) ([]task, error)
	// leader returns the name of the leader's machine.
	leader(ctx context.Context) (string, error)
}

// service is what a cluster is asked to run.
type service struct {
	replicas  int
	image     string
	published bool // it has a network of its own and a published port
}

const (
	serviceName       = "web"
	networkName       = "front"
	targetPort        = 80
	publishedPort     = 8080
	updateParallelism = 10
)

// task is a running replica.
type task struct{ machine, image string }

// wants reports whether one of the rows is to be measured in this turn.
func (t *turn) wants(rows ...row) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return slices.Contains(t.rows, r) && t.system.has(r) })
}

func (t *turn) run(ctx context.Context) (err error) {
	switch {
	case !t.wants(allRows()...):
		return nil
	case t.system == engines:
		return t.measureEngines(ctx)
	case t.system == nomad:
		t.cluster, err = t.startNomad(ctx)
	default:
		t.cluster, err = t.startSwarm(ctx)
	}
	if err != nil {
		return err
	}
	return t.measureCluster(ctx)
}

// measure runs do, and records what it took if the row is wanted.
func (t *turn) measure(r row, do func() error) error {
	m, err := startMeter(t.lab)
	if err != nil {
		return err
	}
	if err := do(); err != nil || !t.wants(r) {
		return inRow(r, err)
	}
	s, err := m.read()
	if err == nil {
		t.results.add(r, t.system, s)
	}
	return err
}

func (t *turn) stateDir(m lab.Machine) string { return filepath.Join(t.dir, m.Name) }

// startDaemon starts a program in a machine. It runs until close.
func (t *turn) startDaemon(m lab.Machine, exe string, args ...string) error {
	log, err := os.Create(filepath.Join(t.dir, m.Name+".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	// A context would end the processes in another order.
	cmd := t.lab.Command(context.Background(), m.Name, exe, args...)
	cmd.Env = append(os.Environ(), "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1") // like the lab's engines
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	t.daemons = append(t.daemons, cmd)
	return nil
}

// close removes the cluster, boots machines that are off, and cleans up the engines.
func (t *turn) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for _, c := range t.clients {
		_ = c.Close()
	}
	for _, cmd := range t.daemons {
		_ = cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, cmd := range t.daemons {
		_ = cmd.Wait() // it may have ended with its machine
	}
	var errs []error
	if len(t.off) > 0 {
		errs = append(errs, t.lab.Start(ctx, t.off...))
	}
	errs = append(errs, t.resetEngines(ctx))
	for _, m := range t.machines {
		errs = append(errs, os.RemoveAll(t.stateDir(m)))
	}
	for _, dir := range t.cgroups {
		errs = append(errs, removeCgroup(dir))
	}
	return errors.Join(errs...)
}
