package actions

import (
	"context"
	"fmt"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/words"
)

func promoteNode(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	p := t.nodePlan(n, "Promote "+seen.Name, "Promote", func(s *swarm.NodeSpec) { s.Role = swarm.NodeRoleManager })
	if n.Spec.Role == swarm.NodeRoleManager {
		p.Refused = seen.Name + " is a manager already."
		return p, nil
	}
	if n.Status.State == swarm.NodeStateDown {
		p.Warn = []string{seen.Name + " is down, and becomes a manager only when it returns."}
	}
	managers, err := t.managers(ctx)
	if err != nil {
		return nil, err
	}
	p.Effects = []string{seen.Name + " becomes a manager: it stores the state of the swarm, and whoever controls it controls the swarm.",
		majorityText(managers.all + 1)}
	return p, nil
}

func demoteNode(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	p := t.nodePlan(n, "Demote "+seen.Name, "Demote", func(s *swarm.NodeSpec) { s.Role = swarm.NodeRoleWorker })
	if n.Spec.Role != swarm.NodeRoleManager {
		p.Refused = seen.Name + " is not a manager."
		return p, nil
	}
	managers, err := t.managers(ctx)
	if err != nil {
		return nil, err
	}
	if managers.all == 1 {
		p.Refused = seen.Name + " is the only manager. Promote another node first."
		return p, nil
	}
	p.Effects = []string{seen.Name + " becomes a worker. Its tasks keep running.", majorityText(managers.all - 1)}
	left := managers.reachable
	if reachable(n) {
		left--
	}
	if need := majority(managers.all - 1); left < need {
		p.Warn = append(p.Warn, fmt.Sprintf("Only %d of the managers that remain can be reached, and %d are needed. Without a majority, nothing in the swarm can be changed.", left, need))
	}
	if info, err := t.api.Info(ctx, client.InfoOptions{}); err == nil && info.Info.Swarm.NodeID == n.ID {
		p.Warn = append(p.Warn, "This page gets its data from "+seen.Name+", and will have none of the swarm afterwards. Start skep ui with another manager.")
	}
	return p, nil
}

type managerCount struct{ all, reachable int }

func (t *target) managers(ctx context.Context) (managerCount, error) {
	nodes, err := t.api.NodeList(ctx, client.NodeListOptions{})
	var found managerCount
	for i := range nodes.Items {
		if n := &nodes.Items[i]; n.Spec.Role == swarm.NodeRoleManager {
			found.all++
			if reachable(n) {
				found.reachable++
			}
		}
	}
	return found, err
}

func reachable(n *swarm.Node) bool {
	return n.ManagerStatus != nil && n.ManagerStatus.Reachability == swarm.ReachabilityReachable
}

// majority returns how many managers have to work.
func majority(managers int) int { return managers/2 + 1 }

// majorityText says how many managers may fail.
func majorityText(managers int) string {
	spare := managers - majority(managers)
	text := fmt.Sprintf("The swarm will have %s, and %d must work for changes: ", words.Count(managers, "manager"), majority(managers))
	if spare == 0 {
		return text + "none may fail."
	}
	return text + fmt.Sprintf("%d may fail.", spare)
}
