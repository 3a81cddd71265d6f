package orchestrator

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// rollbackObstacle implements reconciler.Input.RollbackObstacle.
func rollbackObstacle(view *store.View, s *swarmv1.Service) string {
	if removed := removedDependency(view, s.GetPreviousSpec()); removed != "" {
		return removed + " has been removed"
	}
	ports := s.GetPreviousSpec().GetEndpoint().GetPorts()
	if port, other := tasks.TakenPort(s.GetId(), ports, view.Services.All()); other != nil {
		name := other.GetSpec().GetAnnotations().GetName()
		return fmt.Sprintf("service %s publishes port %d now", name, port.GetPublishedPort())
	}
	return ""
}

// removedDependency describes a network, secret or config of a spec that no longer exists, or returns "".
func removedDependency(view *store.View, spec *swarmv1.ServiceSpec) string {
	for _, a := range spec.GetTask().GetNetworks() {
		if view.Networks.Find(a.GetTarget()) == nil {
			return "network " + a.GetTarget()
		}
	}
	for _, r := range spec.GetTask().GetContainer().GetSecrets() {
		if view.Secrets.Get(r.GetSecretId()) == nil {
			return "secret " + r.GetSecretName()
		}
	}
	for _, r := range spec.GetTask().GetContainer().GetConfigs() {
		if view.Configs.Get(r.GetConfigId()) == nil {
			return "config " + r.GetConfigName()
		}
	}
	return ""
}
