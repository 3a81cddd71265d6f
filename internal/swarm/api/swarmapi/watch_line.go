package swarmapi

import (
	"slices"
	"time"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/wire"
)

type watchLine = wire.WatchLine[watchedTask]

// watchedTask is the part of a task in Docker's API that says where it is, how it is, and what it takes.
type watchedTask struct {
	ID           string
	Version      api.Version
	CreatedAt    time.Time
	Name         string       `json:",omitempty"`
	ServiceID    string       `json:",omitempty"`
	Slot         uint64       `json:",omitempty"`
	NodeID       string       `json:",omitempty"`
	JobIteration *api.Version `json:",omitempty"`
	DesiredState string
	Status       watchedStatus
	Cause        *swarmv1.Cause `json:",omitempty"`
	Spec         watchedSpec
}

type watchedStatus struct {
	Timestamp       time.Time
	State           string
	Message         string            `json:",omitempty"`
	Err             string            `json:",omitempty"`
	ContainerStatus *watchedContainer `json:",omitempty"`
}

type watchedContainer struct {
	ContainerID string `json:",omitempty"`
	ExitCode    int32  `json:",omitempty"`
}

type watchedSpec struct {
	ContainerSpec *watchedImage             `json:",omitempty"`
	Resources     *api.ResourceRequirements `json:",omitempty"`
}

type watchedImage struct{ Image string }

func compactTask(t *swarmv1.Task) *watchedTask {
	status, spec := t.GetStatus(), t.GetSpec()
	out := &watchedTask{
		ID: t.GetId(), Version: api.Version{Index: t.GetMeta().GetVersion().GetIndex()}, CreatedAt: convert.Time(t.GetMeta().GetCreatedAt()),
		Name: t.GetAnnotations().GetName(), ServiceID: t.GetServiceId(), Slot: t.GetSlot(), NodeID: t.GetNodeId(),
		DesiredState: convert.EnumName(t.GetDesiredState()), Cause: extension.CauseOf(status),
		Status: watchedStatus{
			Timestamp: convert.Time(status.GetTimestamp()), State: convert.EnumName(status.GetState()), Message: status.GetMessage(), Err: status.GetErr(),
		},
	}
	if run := t.GetJobIteration(); run != nil {
		out.JobIteration = &api.Version{Index: run.GetIndex()}
	}
	if c := status.GetContainer(); c != nil {
		out.Status.ContainerStatus = &watchedContainer{c.GetContainerId(), c.GetExitCode()}
	}
	if c := spec.GetContainer(); c != nil {
		out.Spec.ContainerSpec = &watchedImage{c.GetImage()}
	}
	if r := spec.GetResources().GetReservations(); r != nil {
		out.Spec.Resources = &api.ResourceRequirements{Reservations: &api.Resources{NanoCPUs: r.GetNanoCpus(), MemoryBytes: r.GetMemoryBytes()}}
	}
	if l := spec.GetResources().GetLimits(); l.GetNanoCpus() > 0 || l.GetMemoryBytes() > 0 {
		if out.Spec.Resources == nil {
			out.Spec.Resources = &api.ResourceRequirements{}
		}
		out.Spec.Resources.Limits = &api.Limit{NanoCPUs: l.GetNanoCpus(), MemoryBytes: l.GetMemoryBytes()}
	}
	return out
}

// compactNode omits the certificate of the swarm's root, and all plugins but the one that marks nodes of
// skep.
func compactNode(n *swarmv1.Node) *api.Node {
	out := convert.Node(n)
	out.Description.TLSInfo = api.TLSInfo{}
	out.Description.CSIInfo = nil
	out.Description.Engine.Plugins = slices.DeleteFunc(out.Description.Engine.Plugins, func(p api.PluginDescription) bool {
		return !extension.CapabilitiesOfAPI(p).Skep
	})
	return &out
}

// compactService omits the previous spec, and most of what concerns single containers.
func compactService(s *swarmv1.Service) *api.Service {
	out := convert.Service(s)
	out.PreviousSpec = nil
	task := &out.Spec.TaskTemplate
	if c := task.ContainerSpec; c != nil {
		task.ContainerSpec = &api.ContainerSpec{Image: c.Image, Secrets: c.Secrets, Configs: c.Configs}
	}
	return &out
}

func compactSecret(s *swarmv1.Secret) *api.Secret {
	out := convert.Secret(s)
	return &out
}

// compactConfig omits the content.
func compactConfig(c *swarmv1.Config) *api.Config {
	out := convert.Config(c)
	out.Spec.Data = nil
	return &out
}
