package runoptions

import (
	"errors"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// GPUKind is the kind of generic resource that --gpus reserves.
const GPUKind = "gpu"

// IsGPU reports whether a kind of generic resource stands for GPUs. NVIDIA's documentation uses
// another name.
func IsGPU(kind string) bool {
	return strings.EqualFold(kind, GPUKind) || strings.EqualFold(kind, "NVIDIA-GPU")
}

// CheckTask returns an error if an option contradicts the task's spec.
func (o *Options) CheckTask(spec *swarmv1.TaskSpec) error {
	c := spec.GetContainer()
	if c == nil {
		return errors.New("only services with containers can have it")
	}
	conflict := func(option, with string) error {
		return fmt.Errorf("--%s conflicts with the service's own %s", option, with)
	}
	limit := spec.GetResources().GetLimits().GetMemoryBytes()
	swap, hasSwap := o.given["memory-swap"]
	size, _ := swapSize(swap)
	switch {
	case hasSwap && spec.GetResources().GetSwapBytes() != nil:
		return conflict("memory-swap", "swap limit")
	case hasSwap && limit == 0:
		return errors.New("--memory-swap needs a memory limit: docker service create --limit-memory")
	case hasSwap && size >= 0 && size < limit:
		return fmt.Errorf("--memory-swap %s is smaller than the memory limit, which it includes", swap)
	case o.given["uts"] == "host" && c.GetHostname() != "":
		return conflict("uts host", "--hostname")
	case o.given["oom-score-adj"] != "" && c.GetOomScoreAdj() != 0:
		return conflict("oom-score-adj", "--oom-score-adj")
	}
	for _, r := range spec.GetResources().GetReservations().GetGeneric() {
		if kind := r.GetNamedResourceSpec().GetKind() + r.GetDiscreteResourceSpec().GetKind(); o.GPUs != 0 && IsGPU(kind) {
			return conflict("gpus", "--generic-resource "+kind)
		}
	}
	return nil
}

// Generic returns the generic resources that each task reserves.
func (o *Options) Generic() []*swarmv1.GenericResource {
	if o == nil || o.GPUs == 0 {
		return nil
	}
	return []*swarmv1.GenericResource{{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
		DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: GPUKind, Value: o.GPUs},
	}}}
}

// Runtime returns the value of the option runtime, or "". o may be nil.
func (o *Options) Runtime() string {
	var h container.HostConfig
	if o != nil {
		_ = o.Apply(&h, nil) // only assigned resources can make it fail
	}
	return h.Runtime
}

// Apply changes the configuration of a task's container. assigned has the generic resources that the
// task got.
func (o *Options) Apply(h *container.HostConfig, assigned []*swarmv1.GenericResource) error {
	for _, change := range o.changes {
		change(h)
	}
	if o.GPUs == 0 {
		return nil
	}
	var nvidia []string
	for _, r := range assigned {
		gpu := r.GetNamedResourceSpec()
		switch name := gpu.GetValue(); {
		case IsGPU(r.GetDiscreteResourceSpec().GetKind()):
			return errors.New("--gpus: the engine of this node reports how many GPUs it has, but not which: name them in node-generic-resources of its daemon.json")
		case !IsGPU(gpu.GetKind()):
		case strings.HasPrefix(name, "/dev/"):
			h.Devices = append(h.Devices, container.DeviceMapping{PathOnHost: name, PathInContainer: name, CgroupPermissions: "rwm"})
		case deviceClass.MatchString(name):
			addCDI(h, name)
		default:
			nvidia = append(nvidia, name)
		}
	}
	if nvidia != nil {
		h.DeviceRequests = append(h.DeviceRequests, container.DeviceRequest{DeviceIDs: nvidia, Capabilities: [][]string{{"gpu"}}})
	}
	return nil
}
