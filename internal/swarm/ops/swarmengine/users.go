package swarmengine

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/access/scope"
)

// ContainerTask implements userapi.Engines. The labels of a container only suggest its task: the task must be
// assigned to the container's node, and must not have another container.
func (e *Engine) ContainerTask(ctx context.Context, ref string) (id string, task *swarmv1.Task, err error) {
	e.Ready(ctx)
	found, err := e.cluster.Find(ctx, ref)
	if err != nil {
		return "", nil, err
	}
	// With the node in front, a worker cannot lead the request to another node by claiming the ID of its container.
	nodeID, _ := found.Engine.Node()
	id = nodeID + "/" + found.ID
	task = e.state.Task(found.Labels[taskfilter.LabelID])
	reported := task.GetStatus().GetContainer().GetContainerId()
	if task.GetNodeId() != nodeID || (reported != "" && reported != found.ID) {
		return id, nil, nil
	}
	return id, task, nil
}

// Task implements userapi.Engines.
func (e *Engine) Task(id string) *swarmv1.Task { return e.state.Task(id) }

// ServiceLabels implements userapi.Engines.
func (e *Engine) ServiceLabels(id string) (map[string]string, bool) {
	service := e.state.Service(id)
	return service.GetSpec().GetAnnotations().GetLabels(), service != nil
}

// EngineVolumes implements userapi.Engines.
func (e *Engine) EngineVolumes(ctx context.Context) []scope.Volume {
	e.Ready(ctx)
	var all []scope.Volume
	for _, on := range e.cluster.Engines() {
		nodeID, _ := on.Node()
		for _, v := range on.Volumes() {
			all = append(all, scope.Volume{Name: v.Name, Driver: v.Driver, Options: state.VolumeOptions(v), Labels: v.Labels, NodeID: nodeID})
		}
	}
	return all
}

// RemoveVolume implements stackdataapi.Engines.
func (e *Engine) RemoveVolume(ctx context.Context, ref string) error {
	return e.cluster.Volumes.RemoveVolume(ctx, ref, false)
}
