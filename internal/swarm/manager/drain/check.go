package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/go-units"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Quorum returns Status.Quorum. nodes are all nodes, with their statuses as managers.
func Quorum(nodes []*swarmv1.Node, nodeID string) string {
	all, left, isManager := 0, 0, false
	for _, n := range nodes {
		isReachable := n.GetManagerStatus().GetReachability() == swarmv1.RaftMemberStatus_REACHABLE
		switch {
		case n.GetManagerStatus() == nil:
			continue
		case n.GetId() == nodeID:
			isManager = true
		case isReachable && extension.ShutdownOf(n) == extension.NoShutdown:
			left++
		}
		all++
	}
	if !isManager || left > all/2 {
		return ""
	}
	return fmt.Sprintf("without it, %d of %d managers are up: the swarm could neither change nor replace tasks", left, all)
}

// Immovable returns Status.Immovable.
func Immovable(
	ctx context.Context, v *store.View, settings localvolume.Settings, engines localvolume.Engines, nodeID string,
) (reasons []string) {
	users, checked := volumes.Users(v), map[string]bool{}
	for _, t := range Replicas(v, nodeID) {
		for _, name := range volumes.SiteOf(v, settings, t).Volumes {
			if checked[name] || !tasks.Wanted(t) {
				continue
			}
			checked[name] = true
			group, err := volumes.NewGroup(v, users, name)
			if err == nil {
				err = checkGroup(ctx, v, group, settings.MoveLimit, engines)
			}
			if err != nil {
				reasons = append(reasons, fmt.Sprintf("%s of %s cannot move: %v", name, nameOf(t), err))
			}
		}
	}
	slices.Sort(reasons)
	return reasons
}

func checkGroup(ctx context.Context, v *store.View, g *volumes.Group, limit int64, engines localvolume.Engines) error {
	isTarget := func(n *swarmv1.Node) bool { return g.CheckTarget(n) == nil && g.KeepsCopiesOn(n.GetId()) }
	if !slices.ContainsFunc(slices.Collect(v.Nodes.All()), isTarget) {
		return errors.New("no other node can take it; skep volume move says why for a node")
	}
	var size int64
	for _, r := range g.Records {
		usage, err := engines.Usage(ctx, r.Node.ID, r.Name, max(limit, 1))
		size += usage.Bytes
		switch {
		case err != nil:
			return err
		case usage.Immovable != "":
			return errors.New(usage.Immovable)
		case size > limit || limit == 0:
			return fmt.Errorf("it has more than %s (--volume-move-limit); run skep volume move %s NODE first",
				units.BytesSize(float64(limit)), g.Records[0].Name)
		}
	}
	return nil
}
