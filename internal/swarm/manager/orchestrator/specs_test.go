package orchestrator

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	stateAssigned = swarmv1.TaskState_ASSIGNED
	stateReady    = swarmv1.TaskState_READY
	stateRunning  = swarmv1.TaskState_RUNNING
	stateComplete = swarmv1.TaskState_COMPLETE
	stateShutdown = swarmv1.TaskState_SHUTDOWN
	stateFailed   = swarmv1.TaskState_FAILED
	stateOrphaned = swarmv1.TaskState_ORPHANED
)

func replicated(n uint64) *swarmv1.ServiceSpec {
	s := global()
	s.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: n}}
	return s
}

func global() *swarmv1.ServiceSpec {
	return &swarmv1.ServiceSpec{
		Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "web:1"}}},
		Mode: &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}},
	}
}

func restarting(policy *swarmv1.RestartPolicy) *swarmv1.ServiceSpec {
	s := replicated(1)
	s.Task.Restart = policy
	return s
}

func updating(n uint64, c *swarmv1.UpdateConfig) *swarmv1.ServiceSpec {
	s := restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(1)})
	scale(n)(s)
	s.Update, s.Rollback = c, c
	return s
}

func scale(to uint64) func(*swarmv1.ServiceSpec) {
	return func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = to }
}

// newImage changes the image of a service, so that its tasks must be replaced.
func newImage(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image += "+" }

func seconds(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * time.Second) }
