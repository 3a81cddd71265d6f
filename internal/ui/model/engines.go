package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/info"
	"github.com/skep/skep/internal/skepclient"
)

// readEngine reads a single engine as the only node.
func (s *session) readEngine(ctx context.Context) error {
	answer, err := s.api.Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	i := &answer.Info
	n := &Node{
		ID: i.ID, Name: i.Name, State: string(swarm.NodeStateReady), Availability: string(swarm.NodeAvailabilityActive),
		Engine: i.ServerVersion, Platform: platform(i.OSType, i.Architecture), Labels: labelsOf(i.Labels),
		CPUs: float64(i.NCPU), Memory: i.MemTotal,
	}
	s.update(func(c *cluster) { c.setNodes([]*Node{n}) })
	return nil
}

// readEngines reads the engines of skep manage as nodes. If the manager lacks or denies the route, views
// have no nodes and a Problem, but containers, logs and terminals still work.
func (s *session) readEngines(ctx context.Context) error {
	engines, err := s.api.Engines(ctx)
	var problem string
	switch {
	case errors.Is(err, skepclient.ErrNoRoute):
		problem = "The nodes are not shown, because this manager is not skep manage."
	case errdefs.IsPermissionDenied(err):
		problem = "The nodes are not shown, because the manager denies GET " + info.EnginesPath +
			". Allow it in the authorization plugin."
	case err != nil:
		return fmt.Errorf("list the engines: %w", err)
	}
	s.update(func(c *cluster) {
		c.setNodes(convertAll(engines, convertEngine))
		c.nodesProblem = problem
	})
	return nil
}

// convertEngine converts an engine of skep manage. A pending engine has its address as ID and name.
func convertEngine(e *info.EngineSummary) *Node {
	n := &Node{
		ID: cmp.Or(e.ID, e.Addr), Name: cmp.Or(e.Name, e.Addr), Addr: e.Addr,
		State: strings.ToLower(e.Status), Message: e.Error, Availability: string(swarm.NodeAvailabilityActive),
		Engine: e.ServerVersion, Platform: platform(e.OSType, e.Architecture), Labels: labelsOf(e.Labels),
		CPUs: float64(e.NanoCPUs) / nanoCPUs, ReservedCPUs: float64(e.ReservedNanoCPUs) / nanoCPUs,
		Memory: e.MemoryBytes, ReservedMemory: e.ReservedMemoryBytes,
	}
	if e.Status == engine.Healthy.String() {
		n.State = string(swarm.NodeStateReady)
	}
	return n
}

func labelsOf(list []string) map[string]string {
	labels := map[string]string{}
	for _, l := range list {
		if k, v, _ := strings.Cut(l, "="); k != "" {
			labels[k] = v
		}
	}
	return labels
}
