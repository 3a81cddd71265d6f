package actions

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/ui/model"
)

// restartTask stops the container of a task, so that the swarm replaces it. Docker has no other way to
// restart one task.
func restartTask(ctx context.Context, t *target) (*plan, error) {
	found, err := t.api.TaskInspect(ctx, t.id, client.TaskInspectOptions{})
	if err != nil {
		return nil, err
	}
	task := found.Task
	name, node := task.ID, "its node"
	if i := slices.IndexFunc(t.view.Nodes, func(n *model.Node) bool { return n.ID == task.NodeID }); i >= 0 {
		node = t.view.Nodes[i].Name
		if j := slices.IndexFunc(t.view.Nodes[i].Tasks, func(v *model.Task) bool { return v.ID == task.ID }); j >= 0 {
			name = t.view.Nodes[i].Tasks[j].Name
		}
	}
	p := &plan{Title: "Restart " + name, Button: "Restart", home: "/services/" + task.ServiceID}
	if task.Status.State != swarm.TaskStateRunning || task.Status.ContainerStatus == nil {
		p.Refused = name + " does not run."
		return p, nil
	}
	id := task.Status.ContainerStatus.ContainerID
	p.State = id
	if _, err := t.api.ContainerInspect(ctx, id, client.ContainerInspectOptions{}); errdefs.IsNotFound(err) {
		p.Refused = "The container runs on " + node + ", which this Docker API does not reach. Start skep ui with the API of " + node + ", or restart the whole service."
		return p, nil
	}
	p.Effects = []string{"Its container on " + node + " stops."}
	if r := task.Spec.RestartPolicy; r != nil && r.Condition != "" && r.Condition != swarm.RestartPolicyConditionAny {
		p.Warn = []string{"The service restarts tasks with the condition " + string(r.Condition) + ", so there may be no successor."}
	} else {
		p.Effects = append(p.Effects, "A new task takes its place, maybe on another node.")
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		cancel := t.feed.ExpectStop(task.ID)
		_, err := t.api.ContainerStop(ctx, id, client.ContainerStopOptions{})
		if err != nil && ctx.Err() == nil { // an engine goes on with the stop when its client leaves
			cancel()
		}
		return nil, err
	}
	return p, nil
}

// containerPlan returns a plan for a container, and the container. Those of services are refused, since
// the swarm replaces them.
func (t *target) containerPlan(ctx context.Context, verb string) (*plan, *container.InspectResponse, error) {
	found, err := t.api.ContainerInspect(ctx, t.id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, nil, err
	}
	c := &found.Container
	name := strings.TrimPrefix(c.Name, "/")
	p := &plan{Title: verb + " " + name, Button: verb, home: "/containers"}
	if c.State != nil {
		p.State = string(c.State.Status)
	}
	if c.Config != nil && c.Config.Labels["com.docker.swarm.task.id"] != "" {
		p.Refused = name + " belongs to the service " + c.Config.Labels["com.docker.swarm.service.name"] + ", which replaces it when it stops. Change the service instead."
	}
	return p, c, nil
}

func startContainer(ctx context.Context, t *target) (*plan, error) {
	p, c, err := t.containerPlan(ctx, "Start")
	if err != nil {
		return nil, err
	}
	if c.State != nil && c.State.Running {
		p.Refused = "It runs already."
	}
	p.Effects = []string{"It runs its command again, with the files that it has."}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		_, err := t.api.ContainerStart(ctx, c.ID, client.ContainerStartOptions{})
		return nil, err
	}
	return p, nil
}

func stopContainer(ctx context.Context, t *target) (*plan, error) {
	p, c, err := t.containerPlan(ctx, "Stop")
	if err != nil {
		return nil, err
	}
	if c.State != nil && !c.State.Running {
		p.Refused = "It does not run."
	}
	p.Effects = []string{"Its processes end. Its files stay, and it can be started again."}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		_, err := t.api.ContainerStop(ctx, c.ID, client.ContainerStopOptions{})
		return nil, err
	}
	return p, nil
}

func restartContainer(ctx context.Context, t *target) (*plan, error) {
	p, c, err := t.containerPlan(ctx, "Restart")
	if err != nil {
		return nil, err
	}
	p.Effects = []string{"Its processes end and start again. Its files stay."}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		_, err := t.api.ContainerRestart(ctx, c.ID, client.ContainerRestartOptions{})
		return nil, err
	}
	return p, nil
}

func removeContainer(ctx context.Context, t *target) (*plan, error) {
	p, c, err := t.containerPlan(ctx, "Remove")
	if err != nil {
		return nil, err
	}
	p.removes = true
	p.Effects = []string{"Its files and logs are deleted."}
	if c.State != nil && c.State.Running {
		p.Effects = append([]string{"It runs, and is killed."}, p.Effects...)
	}
	if volumes := mountedVolumes(c); len(volumes) > 0 {
		p.Effects = append(p.Effects, "Its "+choose(len(volumes), "volume stays: ", "volumes stay: ")+list(volumes)+".")
	}
	p.Warn = []string{"This cannot be undone."}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		_, err := t.api.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{Force: true})
		return nil, err
	}
	return p, nil
}

func mountedVolumes(c *container.InspectResponse) []string {
	var names []string
	for _, m := range c.Mounts {
		if m.Name != "" {
			names = append(names, m.Name)
		}
	}
	return names
}
