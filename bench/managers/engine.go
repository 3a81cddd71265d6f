package managers

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/testing/simengine"
)

// timedEngine records when tasks have started.
type timedEngine struct {
	executor.Executor
	starts *starts
}

func (e timedEngine) Start(ctx context.Context, task *swarmv1.Task) (extension.Readiness, error) {
	readiness, err := e.Executor.Start(ctx, task)
	if err == nil {
		e.starts.add(task.GetServiceAnnotations().GetName())
	}
	return readiness, err
}

// shownEngine gives each task a container on a simulated engine, which managers follow like a real one.
type shownEngine struct {
	*sim.Executor
	api  *simengine.Engine
	host json.RawMessage // the HostConfig of all containers

	mu         sync.Mutex
	containers map[string]string // IDs, by task ID; guarded by mu
}

func newShownEngine(tasks *sim.Executor, name string, containers int) *shownEngine {
	host, _ := json.Marshal(container.HostConfig{NetworkMode: "bridge"}) // a constant
	api := simengine.New(simengine.Config{Name: name, Containers: containers})
	return &shownEngine{Executor: tasks, api: api, host: host, containers: map[string]string{}}
}

// engineAPI makes the engine available to the managers.
func (e *shownEngine) engineAPI() node.EngineAPI {
	return node.EngineAPI{Access: "full", Serve: func(ctx context.Context, managers net.Listener) {
		server := dockerapi.NewServer(taskfilter.Wrap(e.api), slog.New(slog.DiscardHandler))
		server.Multiplexes, server.Grace = true, 0
		_ = server.Serve(ctx, managers) // the listener fails only when the node stops
	}}
}

func (e *shownEngine) containerOf(task *swarmv1.Task) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.containers[task.GetId()]
}

func (e *shownEngine) Prepare(ctx context.Context, task *swarmv1.Task, files []executor.File) error {
	if err := e.Executor.Prepare(ctx, task, files); err != nil || e.containerOf(task) != "" {
		return err
	}
	name := swarmv1.TaskName(task)
	id := e.api.AddContainer(simengine.Container{
		Name: name, Image: task.GetSpec().GetContainer().GetImage(), Created: time.Now().Unix(),
		ImageID: fmt.Sprintf("sha256:%064d", 1), HostConfig: e.host,
		Labels: containerspec.Labels(task),
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	e.containers[task.GetId()] = id
	return nil
}

func (e *shownEngine) Start(ctx context.Context, task *swarmv1.Task) (extension.Readiness, error) {
	readiness, err := e.Executor.Start(ctx, task)
	if err == nil {
		err = e.api.StartContainer(e.containerOf(task))
	}
	return readiness, err
}

func (e *shownEngine) Stop(ctx context.Context, task *swarmv1.Task) error {
	err := e.Executor.Stop(ctx, task)
	if err == nil {
		e.api.StopContainer(e.containerOf(task))
	}
	return err
}

func (e *shownEngine) Remove(ctx context.Context, task *swarmv1.Task) error {
	e.api.RemoveContainer(e.containerOf(task))
	e.mu.Lock()
	delete(e.containers, task.GetId())
	e.mu.Unlock()
	return e.Executor.Remove(ctx, task)
}

func (e *shownEngine) Status(ctx context.Context, task *swarmv1.Task) (*swarmv1.ContainerStatus, *swarmv1.PortStatus, error) {
	status, ports, err := e.Executor.Status(ctx, task)
	if status != nil {
		status.ContainerId = e.containerOf(task)
	}
	return status, ports, err
}
