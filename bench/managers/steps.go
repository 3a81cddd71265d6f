package managers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/internal/lib/backoff"
)

// step is one measurement.
type step struct {
	name string
	run  func(*load, context.Context) error
}

// steps returns all steps in the order of their execution.
func steps() []step {
	return []step{
		{"list", (*load).list}, {"latency", (*load).measureLatency},
		{"create", (*load).create}, {"rest", (*load).measureIdle}, {"scale", (*load).scale}, {"update", (*load).update},
		{"rotate", (*load).rotate}, {"remove", (*load).remove}, {"lose", (*load).lose}, {"reset", (*load).reset}, {"kill", (*load).kill},
	}
}

const defaultSteps = "create,rest,scale,update,remove,lose"

func allSteps() string {
	var names []string
	for _, s := range steps() {
		names = append(names, s.name)
	}
	return strings.Join(names, ",")
}

// chosen returns the steps in a list of names.
func chosen(list string) ([]step, error) {
	names := strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	for _, name := range names {
		if !slices.ContainsFunc(steps(), func(s step) bool { return s.name == name }) {
			return nil, fmt.Errorf("there is no step %q: the steps are %s", name, allSteps())
		}
	}
	for _, name := range []string{"scale", "update", "remove", "lose"} {
		if slices.Contains(names, name) && !slices.Contains(names, "create") {
			return nil, fmt.Errorf("the step %s needs the services of the step create", name)
		}
	}
	return slices.DeleteFunc(steps(), func(s step) bool { return !slices.Contains(names, s.name) }), nil
}

// pinnedImage has a digest, as `docker service create` sends it. For a tag, managers would ask a registry.
const pinnedImage = "nothing:1@sha256:0000000000000000000000000000000000000000000000000000000000000001"

// service returns the spec of a service for simulated nodes. Its tasks are restarted without a
// delay.
func service(name string, replicas int) swarm.ServiceSpec {
	number, at := uint64(replicas), time.Duration(0)
	return swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: pinnedImage, Env: []string{"A=1", "B=2"}},
			Placement:     &swarm.Placement{Constraints: []string{"engine.labels." + label + "==yes"}},
			RestartPolicy: &swarm.RestartPolicy{Delay: &at},
		},
		Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &number}},
		UpdateConfig: &swarm.UpdateConfig{
			Parallelism: uint64(max(1, replicas/10)), Monitor: time.Second,
		},
	}
}

// publishEvery says how many services publish a port: one of that many. All nodes learn of all their tasks.
const publishEvery = 10

// createRounds is how many requests in a row create all services. With more than that many services, requests are
// concurrent: else the figures would show how long responses wait behind the simulated nodes of this process.
const createRounds = 20

// createServices creates all services, and waits until their tasks run.
func (l *load) createServices(ctx context.Context) error {
	l.fleet.starts.reset()
	var creating errgroup.Group
	creating.SetLimit(max(1, l.services/createRounds))
	for i := range l.services {
		name := fmt.Sprint(label, "-", i)
		spec := service(name, l.tasks/l.services)
		if l.networks > 0 {
			spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: l.networkIDs[i%l.networks]}}
		}
		if !l.bare && i%publishEvery == 0 {
			spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
		}
		l.names = append(l.names, name)
		creating.Go(func() error {
			l.fleet.starts.markRequested(name)
			_, err := l.api().ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec})
			return err
		})
	}
	if err := creating.Wait(); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "%s all services are created\n", time.Now().Format(time.TimeOnly))
	l.started = l.tasks
	if err := l.awaitStarts(ctx, l.tasks); err != nil {
		return err
	}
	return untilSparingly(ctx, l.allRun)
}

// create measures createServices, and how long it takes until the rest of the swarm knows of the tasks.
func (l *load) create(ctx context.Context) error {
	runtime.GC() // now rather than during the measurement
	before, err := l.readCounters()
	if err != nil {
		return err
	}
	stopAsking, err := l.startAsking(ctx, politely)
	if err != nil {
		return err
	}
	defer func() { _, _ = stopAsking() }() // after a failure
	began := time.Now()
	if err := l.createServices(ctx); err != nil {
		return err
	}
	l.recordTime(created, time.Since(began))
	asked, err := stopAsking()
	if err != nil {
		return err
	}
	if err := l.awaitSpread(ctx, began); err != nil {
		return err
	}
	all, first := l.fleet.starts.sorted()
	l.recordTime("service created → its first task has started: median", figures.Quantile(first, 0.5))
	l.recordTime("service created → a task of it has started: p50", figures.Quantile(all, 0.5))
	l.recordTime("service created → a task of it has started: p99", figures.Quantile(all, 0.99))
	after, err := l.readCounters()
	if err != nil {
		return err
	}
	l.recordTraffic(before, after)
	l.recordTime(createdBy, after.managers-before.managers)
	l.recordTime("processor time of the simulated nodes meanwhile", after.nodes-before.nodes)
	asked.report(l)
	return l.recordMemory(withTasks)
}

// counters only grow.
type counters struct {
	managers, nodes time.Duration  // processor time
	traffic         int64          // bytes between them
	byMethod        map[string]int // those of gRPC messages
}

func (l *load) readCounters() (counters, error) {
	managers, managersErr := l.usage()
	nodes, nodesErr := process.UsageOf(os.Getpid())
	traffic, err := l.wire.bytes()
	all := counters{managers.Processor, nodes.Processor, traffic, l.fleet.traffic.read()}
	return all, errors.Join(managersErr, nodesErr, err)
}

// awaitSpread waits until nodes know all tasks in their networks, and managers all containers.
func (l *load) awaitSpread(ctx context.Context, began time.Time) error {
	if !l.isSkep || l.bare {
		return nil
	}
	for _, w := range l.fleet.witnesses {
		err := until(ctx, 10*time.Millisecond, func(context.Context) error { return w.knows(l.tasks / l.services) })
		if err != nil {
			return err
		}
	}
	l.recordTime("all services created → nodes know all tasks in their networks", time.Since(began))
	if err := l.awaitContainers(ctx); err != nil {
		return err
	}
	l.recordTime("all services created → all managers show all containers", time.Since(began))
	return nil
}

// Names of figures that growth also uses.
const (
	joined    = "nodes that join in a second, until all are ready"
	joinedBy  = "processor time of managers until all are ready"
	withNodes = "with all nodes"
	atRest    = "processor time of managers at rest"
	created   = "all services created → all tasks run"
	createdBy = "processor time of managers until all run"
	withTasks = "with all tasks"
)

// awaitStarts waits until this many tasks have started since starts was reset.
func (l *load) awaitStarts(ctx context.Context, want int) error {
	progress := time.NewTicker(15 * time.Second)
	defer progress.Stop()
	return until(ctx, 10*time.Millisecond, func(context.Context) error {
		if n := l.fleet.starts.count(); n < want {
			err := fmt.Errorf("%d of %d tasks have started", n, want)
			select {
			case <-progress.C:
				fmt.Fprintln(os.Stderr, " ", err)
			default:
			}
			return err
		}
		return nil
	})
}

// allRun returns an error until the managers report that all tasks are running.
func (l *load) allRun(ctx context.Context) error {
	list, err := l.api().ServiceList(ctx, client.ServiceListOptions{Status: true})
	if err != nil {
		return err
	}
	running := 0
	for _, s := range list.Items {
		if slices.Contains(l.names, s.Spec.Name) && s.ServiceStatus != nil {
			running += int(s.ServiceStatus.RunningTasks)
		}
	}
	if running < l.started {
		return fmt.Errorf("the managers know that %d of %d tasks run", running, l.started)
	}
	return nil
}

// measureIdle measures the managers while nothing changes.
func (l *load) measureIdle(ctx context.Context) error {
	took, used, err := l.meter(func() error { return backoff.Sleep(ctx, l.rest) })
	if err != nil {
		return err
	}
	l.record(atRest, 100*used.Seconds()/took.Seconds(), "% of one", false)
	return l.recordMemory("after the rest")
}

// change updates the first service.
func (l *load) change(ctx context.Context, edit func(*swarm.ServiceSpec)) error {
	is, err := l.api().ServiceInspect(ctx, l.names[0], client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	edit(&is.Service.Spec)
	l.fleet.starts.reset()
	l.fleet.starts.markRequested(l.names[0])
	_, err = l.api().ServiceUpdate(ctx, is.Service.ID, client.ServiceUpdateOptions{Version: is.Service.Version, Spec: is.Service.Spec})
	return err
}

func (l *load) scale(ctx context.Context) error {
	one := l.tasks / l.services
	double := uint64(2 * one)
	began := time.Now()
	if err := l.change(ctx, func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = &double }); err != nil {
		return err
	}
	l.started += one
	if err := l.awaitStarts(ctx, one); err != nil {
		return err
	}
	if err := untilSparingly(ctx, l.allRun); err != nil {
		return err
	}
	l.recordTime(fmt.Sprintf("a service scaled from %d to %d → all run", one, double), time.Since(began))
	return nil
}

func (l *load) update(ctx context.Context) error {
	is, err := l.api().ServiceInspect(ctx, l.names[0], client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	replicas, atATime := *is.Service.Spec.Mode.Replicated.Replicas, is.Service.Spec.UpdateConfig.Parallelism
	took, used, err := l.meter(func() error {
		if err := l.change(ctx, func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }); err != nil {
			return err
		}
		return l.awaitStarts(ctx, int(replicas))
	})
	if err != nil {
		return err
	}
	l.recordTime(fmt.Sprintf("%d tasks replaced, %d at a time → all new ones have started", replicas, atATime), took)
	l.recordTime("processor time of managers until they have", used)
	return nil
}

// rotate replaces the swarm's root certificate.
func (l *load) rotate(ctx context.Context) error {
	is, err := l.api().SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	spec := is.Swarm.Spec
	spec.CAConfig.ForceRotate++
	began := time.Now()
	if _, err := l.api().SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: is.Swarm.Version, Spec: spec}); err != nil {
		return err
	}
	err = untilSparingly(ctx, func(ctx context.Context) error {
		is, err := l.api().SwarmInspect(ctx, client.SwarmInspectOptions{})
		if err == nil && is.Swarm.RootRotationInProgress {
			err = errors.New("the new root has not reached all nodes")
		}
		return err
	})
	if err != nil {
		return err
	}
	l.recordTime("a new root certificate → all nodes have certificates of it", time.Since(began))
	return nil
}

// remove removes half of the services, so that tasks remain for the following steps.
func (l *load) remove(ctx context.Context) error {
	kept := (len(l.names) + 1) / 2
	if kept == len(l.names) {
		return errors.New("half of the services are removed: have two at least")
	}
	gone := len(l.names[kept:]) * l.tasks / l.services
	took, used, err := l.meter(func() error { return l.removeServices(ctx, kept) })
	if err != nil {
		return err
	}
	l.recordTime(fmt.Sprintf("services with %d tasks removed → none of them runs", gone), took)
	l.recordTime("processor time of managers until they are removed", used)
	return nil
}

// removeServices removes all but the first services, and waits until their tasks have stopped.
func (l *load) removeServices(ctx context.Context, kept int) error {
	for len(l.names) > kept {
		last := len(l.names) - 1
		if _, err := l.api().ServiceRemove(ctx, l.names[last], client.ServiceRemoveOptions{}); err != nil {
			return err
		}
		l.names = l.names[:last]
		l.started -= l.tasks / l.services
	}
	return until(ctx, 50*time.Millisecond, func(context.Context) error {
		if n := l.fleet.tasks(); n > l.started {
			return fmt.Errorf("%d tasks still run", n-l.started)
		}
		return nil
	})
}

func config(name string) swarm.ConfigSpec {
	return swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte("x")}
}
