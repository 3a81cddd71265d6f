package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// The figures, as named in the table.
const (
	create30  = "30 replicas created → all run"
	create100 = "100 replicas created → all run"
	scale     = "scaled from 10 to 100 → all run"
	update    = "30 replicas updated, 10 at a time → all new ones run"
	lostNode  = "a worker's power fails → 30 replicas run elsewhere"
	lostLead  = "the leader's power fails → a scale is accepted"
	recovered = "the leader's power fails → 40 replicas run elsewhere"
)

// measure runs all scenarios in a new swarm of one system.
func (b *bench) measure(ctx context.Context, variant string) (err error) {
	a, err := b.newTestSwarm(ctx, variant)
	defer func() { err = errors.Join(err, a.close()) }()
	if err != nil {
		return err
	}
	if b.short {
		return a.create(ctx, create100, 100)
	}
	for _, step := range []func(context.Context) error{
		func(ctx context.Context) error { return a.create(ctx, create30, 30) },
		func(ctx context.Context) error { return a.create(ctx, create100, 100) },
		a.scale, a.update, a.loseWorker, a.loseLeader,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// service returns the spec of a service without name and replicas. Its tasks restart without a
// delay.
func service(name string, replicas uint64) swarm.ServiceSpec {
	at := time.Duration(0)
	return swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: image, Command: []string{program}, Args: []string{"serve"}},
			RestartPolicy: &swarm.RestartPolicy{Delay: &at},
		},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		UpdateConfig: &swarm.UpdateConfig{Parallelism: 10},
	}
}

func (a *testSwarm) firstAPI() *client.Client { return a.nodes[0].api }

func (a *testSwarm) create(ctx context.Context, what string, replicas int) error {
	began := time.Now()
	if err := a.launch(ctx, "web", replicas); err != nil {
		return err
	}
	a.seen.add(what, a.variant, time.Since(began))
	return a.remove(ctx, "web")
}

// launch creates a service and waits until all of its tasks are running.
func (a *testSwarm) launch(ctx context.Context, name string, replicas int) error {
	if _, err := a.firstAPI().ServiceCreate(ctx, client.ServiceCreateOptions{Spec: service(name, uint64(replicas))}); err != nil {
		return err
	}
	return a.waitForTasks(ctx, a.firstAPI(), name, replicas, func(swarm.Task) bool { return true })
}

// waitForTasks waits until the given number of matching tasks is running.
func (a *testSwarm) waitForTasks(ctx context.Context, api *client.Client, name string, replicas int, counts func(swarm.Task) bool) error {
	running := 0
	err := until(ctx, func(ctx context.Context) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		list, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", name).Add("desired-state", "running")})
		if err != nil {
			return false, err
		}
		running = 0
		for _, t := range list.Items {
			if t.Status.State == swarm.TaskStateRunning && counts(t) {
				running++
			}
		}
		return running >= replicas, nil
	})
	if err != nil {
		return fmt.Errorf("%d of %d run: %w", running, replicas, err)
	}
	return nil
}

// remove removes a service, and waits until its containers are gone from all engines.
func (a *testSwarm) remove(ctx context.Context, name string) error {
	if _, err := a.firstAPI().ServiceRemove(ctx, name, client.ServiceRemoveOptions{}); err != nil {
		return err
	}
	for _, n := range a.nodes {
		if err := until(ctx, func(ctx context.Context) (bool, error) {
			list, err := n.api.ContainerList(ctx, client.ContainerListOptions{All: true})
			return err == nil && len(list.Items) == 0, err
		}); err != nil {
			return fmt.Errorf("%s keeps containers: %w", n.Name, err)
		}
	}
	return nil
}

// change updates a service's spec through one manager.
func (a *testSwarm) change(ctx context.Context, api *client.Client, name string, edit func(*swarm.ServiceSpec)) error {
	is, err := api.ServiceInspect(ctx, name, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	spec := is.Service.Spec
	edit(&spec)
	_, err = api.ServiceUpdate(ctx, is.Service.ID, client.ServiceUpdateOptions{Version: is.Service.Version, Spec: spec})
	return err
}

func replicas(n uint64) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = &n }
}

func (a *testSwarm) scale(ctx context.Context) error {
	if err := a.launch(ctx, "web", 10); err != nil {
		return err
	}
	began := time.Now()
	if err := a.change(ctx, a.firstAPI(), "web", replicas(100)); err != nil {
		return err
	}
	if err := a.waitForTasks(ctx, a.firstAPI(), "web", 100, func(swarm.Task) bool { return true }); err != nil {
		return err
	}
	a.seen.add(scale, a.variant, time.Since(began))
	return a.remove(ctx, "web")
}

// update keeps the service for the following scenarios.
func (a *testSwarm) update(ctx context.Context) error {
	if err := a.launch(ctx, "web", 30); err != nil {
		return err
	}
	began := time.Now()
	if err := a.change(ctx, a.firstAPI(), "web", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = another }); err != nil {
		return err
	}
	fresh := func(t swarm.Task) bool { return t.Spec.ContainerSpec.Image == another }
	if err := a.waitForTasks(ctx, a.firstAPI(), "web", 30, fresh); err != nil {
		return err
	}
	a.seen.add(update, a.variant, time.Since(began))
	return nil
}

func (a *testSwarm) loseWorker(ctx context.Context) error {
	lost := a.nodes[len(a.nodes)-1]
	began := time.Now()
	if err := a.lab.Crash(ctx, lost.Name); err != nil {
		return err
	}
	if err := a.waitForTasks(ctx, a.firstAPI(), "web", 30, func(t swarm.Task) bool { return t.NodeID != lost.id }); err != nil {
		return err
	}
	a.seen.add(lostNode, a.variant, time.Since(began))
	return nil
}

// loseLeader runs after a worker was lost: three machines remain.
func (a *testSwarm) loseLeader(ctx context.Context) error {
	worker := a.nodes[len(a.nodes)-1]
	leader, err := a.leader(ctx, a.nodes[0])
	if err != nil {
		return err
	}
	asked := a.nodes[0]
	if asked == leader {
		asked = a.nodes[1]
	}
	began := time.Now()
	if err := a.lab.Crash(ctx, leader.Name); err != nil {
		return err
	}
	if err := until(ctx, func(ctx context.Context) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		err := a.change(ctx, asked.api, "web", replicas(40))
		return err == nil, err
	}); err != nil {
		return err
	}
	a.seen.add(lostLead, a.variant, time.Since(began))
	if err := a.waitForTasks(ctx, asked.api, "web", 40, func(t swarm.Task) bool { return t.NodeID != leader.id && t.NodeID != worker.id }); err != nil {
		return err
	}
	a.seen.add(recovered, a.variant, time.Since(began))
	return nil
}

// measureEngines starts the same number of containers without a swarm: two at a time on each
// engine, which is fastest.
func (b *bench) measureEngines(ctx context.Context) error {
	for what, number := range map[string]int{create30: 30, create100: 100} {
		if b.short && what != create100 {
			continue
		}
		took, err := b.plain(ctx, number)
		if err != nil {
			return err
		}
		b.seen.add(what, engines, took)
	}
	return nil
}

func (b *bench) plain(ctx context.Context, number int) (time.Duration, error) {
	var wg sync.WaitGroup
	all := b.lab.Machines()
	failed := make(chan error, number)
	began := time.Now()
	for i, m := range all {
		engine, err := client.New(client.WithHost(m.Host()))
		if err != nil {
			return 0, err
		}
		defer engine.Close()
		const atATime = 2
		for lane := range atATime {
			wg.Go(func() {
				for c := i + lane*len(all); c < number; c += atATime * len(all) {
					if err := start(ctx, engine, "plain"+strconv.Itoa(c)); err != nil {
						failed <- err
						return
					}
				}
			})
		}
	}
	wg.Wait()
	took := time.Since(began)
	close(failed)
	for _, m := range all {
		if err := b.resetEngine(ctx, m); err != nil {
			return 0, err
		}
	}
	return took, <-failed
}

func start(ctx context.Context, engine *client.Client, name string) error {
	c, err := engine.ContainerCreate(ctx, client.ContainerCreateOptions{
		Name: name, Config: &container.Config{Image: image, Entrypoint: []string{program}, Cmd: []string{"serve"}},
	})
	if err != nil {
		return err
	}
	_, err = engine.ContainerStart(ctx, c.ID, client.ContainerStartOptions{})
	return err
}
