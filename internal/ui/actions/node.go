package actions

import (
	"context"
	"net/url"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/ui/model"
)

// node returns the node of an action as Docker has it now, and its part of the view.
func (t *target) node(ctx context.Context) (*swarm.Node, *model.Node, error) {
	found, err := t.api.NodeInspect(ctx, t.id, client.NodeInspectOptions{})
	if err != nil {
		return nil, nil, err
	}
	n := &found.Node
	if i := slices.IndexFunc(t.view.Nodes, func(v *model.Node) bool { return v.ID == n.ID }); i >= 0 {
		return n, t.view.Nodes[i], nil
	}
	return n, &model.Node{ID: n.ID, Name: n.Description.Hostname}, nil
}

// nodePlan returns a plan that stores another spec for a node.
func (t *target) nodePlan(n *swarm.Node, title, button string, change func(*swarm.NodeSpec)) *plan {
	return &plan{
		Title: title, Button: button, State: fingerprint(n.Spec), home: "/nodes/" + n.ID,
		apply: func(ctx context.Context, _ url.Values) ([]string, error) {
			change(&n.Spec)
			_, err := t.api.NodeUpdate(ctx, n.ID, client.NodeUpdateOptions{Version: n.Version, Spec: n.Spec})
			return nil, err
		},
	}
}

// activeNames returns the names of the tasks that run or shall run on a node.
func activeNames(n *model.Node) (names []string) {
	for _, t := range n.Tasks {
		if t.Active() {
			names = append(names, t.Name)
		}
	}
	return names
}

// hasTaskOf reports whether a task of a service runs or shall run on a node.
func hasTaskOf(n *model.Node, service string) bool {
	return slices.ContainsFunc(n.Tasks, func(t *model.Task) bool {
		return t.Service != nil && t.Service.ID == service && t.Active()
	})
}

// containersOutside returns how many running containers on a node belong to no service.
func containersOutside(view *model.View, n *model.Node) int {
	found := 0
	for _, c := range view.Containers {
		if c.Task == "" && c.Node == n.Name && c.State == "running" {
			found++
		}
	}
	return found
}

// volumesOf returns the volumes of a service that exist on one node each.
func volumesOf(s *swarm.ServiceSpec) []string {
	var names []string
	for _, m := range containerOf(s).Mounts {
		if m.Type != mount.TypeVolume {
			continue
		}
		if o := m.VolumeOptions; o != nil && o.DriverConfig != nil && o.DriverConfig.Name != "" && o.DriverConfig.Name != "local" {
			continue // its driver may reach the data from any node
		}
		name := m.Source
		if name == "" {
			name = "an unnamed volume at " + m.Target
		}
		names = append(names, name)
	}
	return names
}

func pauseNode(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	p := t.nodePlan(n, "Pause "+seen.Name, "Pause", func(s *swarm.NodeSpec) { s.Availability = swarm.NodeAvailabilityPause })
	if n.Spec.Availability == swarm.NodeAvailabilityPause {
		p.Refused = seen.Name + " is paused already."
	}
	p.Effects = []string{seen.Name + " gets no new tasks until it is activated again."}
	if running := len(activeNames(seen)); running > 0 {
		p.Effects = append(p.Effects, "Its "+words.Count(running, "task")+choose(running, " keeps", " keep")+" running.")
	}
	if names := currentVolumes(t.view, n.ID); len(names) > 0 {
		p.Warn = []string{"New tasks that need the data here wait until " + seen.Name + " is active again: " + list(names) + "."}
	}
	return p, nil
}

func activateNode(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	p := t.nodePlan(n, "Activate "+seen.Name, "Activate", func(s *swarm.NodeSpec) { s.Availability = swarm.NodeAvailabilityActive })
	if n.Spec.Availability == swarm.NodeAvailabilityActive {
		p.Refused = seen.Name + " is active already."
	}
	p.Effects = []string{
		seen.Name + " gets new tasks again, among them those that wait for room.",
		"Tasks that run on other nodes stay there. Restart a service to spread its tasks anew.",
	}
	return p, nil
}

func removeNode(ctx context.Context, t *target) (*plan, error) {
	n, seen, err := t.node(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Remove " + seen.Name, Button: "Remove", State: fingerprint(n.Spec), removes: true}
	if n.Spec.Role == swarm.NodeRoleManager {
		p.Refused = seen.Name + " is a manager. Demote it first."
		return p, nil
	}
	p.Effects = []string{seen.Name + " is no longer a part of the swarm. To return, it has to join again."}
	if n.Status.State != swarm.NodeStateDown {
		p.Warn = []string{seen.Name + " is " + string(n.Status.State) + ". " +
			"It is better to run docker swarm leave on it first; otherwise its containers may keep running there."}
		p.Fields = []field{{Name: "force", Type: "checkbox", Label: "Remove it although it is not down"}}
	}
	if names := currentVolumes(t.view, n.ID); len(names) > 0 {
		p.Warn = append(p.Warn, "The data of the "+choose(len(names), "volume ", "volumes ")+list(names)+
			" stays on "+seen.Name+". Replicas that need it wait until the node joins again. The page Volumes then shows the other ways out.")
	}
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		_, err := t.api.NodeRemove(ctx, n.ID, client.NodeRemoveOptions{Force: form.Get("force") != ""})
		return nil, err
	}
	return p, nil
}
