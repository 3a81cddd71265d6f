package tasks

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// WithDefaults returns a copy of a service's spec with defaults filled in. Stored specs have only
// the values that the client has set.
func WithDefaults(spec *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	spec = proto.CloneOf(spec)
	if spec.Task == nil {
		spec.Task = &swarmv1.TaskSpec{}
	}
	setTaskDefaults(spec.Task)
	if spec.GetReplicatedJob() == nil && spec.GetGlobalJob() == nil { // jobs must not have an update configuration
		spec.Update = updateWithDefaults(spec.GetUpdate())
		spec.Rollback = updateWithDefaults(spec.GetRollback())
	}
	return spec
}

func setTaskDefaults(task *swarmv1.TaskSpec) {
	if c := task.GetContainer(); c != nil {
		setContainerDefaults(c)
	}
	if task.Resources == nil {
		task.Resources = &swarmv1.ResourceRequirements{}
	}
	if task.Placement == nil {
		task.Placement = &swarmv1.Placement{}
	}
	if task.Restart == nil {
		task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY}
	}
	if task.Restart.Delay == nil {
		task.Restart.Delay = durationpb.New(5 * time.Second)
	}
}

func setContainerDefaults(c *swarmv1.ContainerSpec) {
	if c.StopGracePeriod == nil {
		c.StopGracePeriod = durationpb.New(10 * time.Second)
	}
	if c.PullOptions == nil {
		c.PullOptions = &swarmv1.ContainerSpec_PullOptions{}
	}
	if c.DnsConfig == nil {
		c.DnsConfig = &swarmv1.ContainerSpec_DNSConfig{}
	}
}

func updateWithDefaults(c *swarmv1.UpdateConfig) *swarmv1.UpdateConfig {
	if c == nil {
		c = &swarmv1.UpdateConfig{
			Parallelism: 1, Delay: &durationpb.Duration{},
			FailureAction: swarmv1.UpdateConfig_PAUSE, Order: swarmv1.UpdateConfig_STOP_FIRST,
		}
	}
	if c.Monitor == nil {
		c.Monitor = durationpb.New(5 * time.Second)
	}
	return c
}
