package services

import (
	"context"
	"errors"
	"slices"
	"time"
)

// turn measures the rows of one system once, in a new cluster.
type turn struct {
	*bench
	system  system
	cluster cluster  // nil for the engines alone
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
	m, err := startMeter(t.swarm)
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

// close removes the cluster, boots machines that are off, and cleans up the engines.
func (t *turn) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	errs := []error{t.swarm.StopDaemons()}
	if len(t.off) > 0 {
		errs = append(errs, t.swarm.Lab.Start(ctx, t.off...))
	}
	errs = append(errs, t.resetEngines(ctx))
	for _, dir := range t.cgroups {
		errs = append(errs, removeCgroup(dir))
	}
	return errors.Join(errs...)
}
