package actions

import (
	"context"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

// volumeStatus returns the volume of an action as the managers have it now. That of the view may be seconds old.
func (t *target) volumeStatus(ctx context.Context) (*volumestatus.Volume, error) {
	if !t.view.TracksVolumes {
		return nil, errdefs.ErrFailedPrecondition.WithMessage("only managers that run skep daemon can move volumes")
	}
	v, err := t.api.Volume(ctx, t.id)
	return &v, err
}

func moveVolume(ctx context.Context, t *target) (*plan, error) {
	v, err := t.volumeStatus(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Move volume " + v.Name, Button: "Move", Refused: whyUnmovable(v)}
	if p.Refused != "" {
		return p, nil
	}
	copying, err := t.copyingNodes(ctx)
	if err != nil {
		return nil, err
	}
	from := v.Current.Node
	if !copying[from.ID] {
		p.Refused = from.String() + " cannot copy volumes: that needs skep with --engine-api full."
		return p, nil
	}
	writers, err := t.writersOf(ctx, v)
	if err != nil {
		return nil, err
	}
	targets, unfit := moveTargets(t.view, v, writers, copying)
	if len(unfit) > 0 {
		p.Effects = []string{"It cannot go to " + list(unfit) + "."}
	}
	if len(targets) == 0 {
		p.Refused = "No other node can take " + v.Name + " now."
		return p, nil
	}
	p.State = fingerprint([]any{from.ID, v.Services})
	p.Effects = append([]string{
		"Its data is copied from " + from.String() + " and verified. Other volumes of the same replica move with it.",
		"An older copy stays on " + from.String() + ". If a step fails, the move is undone.",
		"The page Volumes shows the progress.",
	}, p.Effects...)
	if len(v.Services) > 0 {
		p.Warn = []string{"The tasks of " + list(v.Services) + " that mount it stop for the last part of the copy."}
	}
	p.Fields = []field{{Name: "node", Label: "To node", Type: "select", Options: targets}}
	if len(v.Copies)+len(v.Unrecorded) > 0 {
		p.Fields = append(p.Fields, field{
			Name: "replace", Type: "checkbox", Label: "Delete other data that this node has under the same name",
		})
	}
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		node := form.Get("node")
		if !slices.ContainsFunc(targets, func(o option) bool { return o.Value == node }) {
			return nil, invalid("that node cannot take %s now; choose another one", v.Name)
		}
		_, err := t.api.MoveVolume(ctx, v.Name, node, form.Get("replace") != "")
		return nil, err
	}
	return p, nil
}

// whyUnmovable returns why a volume cannot move to any node, or "".
func whyUnmovable(v *volumestatus.Volume) string {
	switch {
	case v.Move != nil:
		return v.Name + " is being moved to " + v.Move.To.String() + " already."
	case v.State != localvolume.Placed || v.Current == nil:
		return v.Name + " has no current copy to move: it is " + string(v.State) + "."
	case v.Current.Node.Down, v.Current.Node.Removed:
		return "The data of " + v.Name + " is on " + v.Current.Node.String() + ", which is down."
	case len(v.Current.Containers) > 0:
		return v.Name + " is in use. Stop these containers first: " + list(v.Current.Containers) + "."
	}
	return ""
}

// copyingNodes returns the IDs of the nodes that can be the source or the target of a move.
func (t *target) copyingNodes(ctx context.Context) (map[string]bool, error) {
	nodes, err := t.api.NodeList(ctx, client.NodeListOptions{})
	ids := map[string]bool{}
	for i := range nodes.Items {
		n := &nodes.Items[i]
		ids[n.ID] = extension.CapabilitiesOfAPI(n.Description.Engine.Plugins...).MovesVolumes
	}
	return ids, err
}

// writersOf returns the services with a replica that must go where a volume goes.
func (t *target) writersOf(ctx context.Context, v *volumestatus.Volume) ([]swarm.Service, error) {
	services, err := t.api.ServiceList(ctx, client.ServiceListOptions{})
	return slices.DeleteFunc(services.Items, func(s swarm.Service) bool {
		hasOwnCopy := func(c *volumestatus.Copy) bool {
			return c.Origin == localvolume.Separate && slices.Contains(c.Services, s.Spec.Name)
		}
		if !slices.Contains(v.Services, s.Spec.Name) || slices.ContainsFunc(v.Copies, hasOwnCopy) {
			return true
		}
		stored := storedService(s.ID, s.Spec)
		mounts := localvolume.MountsOfSlot(stored, localvolume.FirstSlot(stored))
		if i := slices.IndexFunc(mounts, func(m localvolume.Mount) bool { return m.Name == v.Name }); i >= 0 {
			return !mounts[i].WritesAtHome()
		}
		return localvolume.OwnVolume(stored) == "" // it is the volume of another slot
	}), err
}

// moveTargets returns the nodes that can take a volume, and the others with the reason.
func moveTargets(
	view *model.View, v *volumestatus.Volume, writers []swarm.Service, copying map[string]bool,
) (targets []option, unfit []string) {
	copies := map[string]*volumestatus.Copy{}
	for _, c := range slices.Concat(v.Copies, v.Unrecorded) {
		copies[c.Node.ID] = c
	}
	for _, n := range view.Nodes {
		there, why := copies[n.ID], ""
		switch {
		case n.ID == v.Current.Node.ID:
			continue
		case n.Health() != model.Healthy:
			why = n.State
		case !n.Schedulable():
			why = "takes no tasks"
		case !copying[n.ID]:
			why = "cannot copy volumes"
		case there != nil && (there.Origin == localvolume.Separate || len(there.Containers) > 0):
			why = "its own volume of this name is in use"
		default:
			why = whyNoReplica(n, writers)
		}
		switch {
		case why != "":
			unfit = append(unfit, n.Name+" ("+why+")")
		case there == nil:
			targets = append(targets, option{n.ID, n.Name})
		case there.Origin == localvolume.Moved:
			targets = append(targets, option{n.ID, n.Name + " (replaces its older copy)"})
		default:
			targets = append(targets, option{n.ID, n.Name + " (has another volume of this name)"})
		}
	}
	return targets, unfit
}

// whyNoReplica returns why a node cannot run another task of one of the services, or "".
func whyNoReplica(n *model.Node, services []swarm.Service) string {
	for i := range services {
		s := &services[i]
		if len(unmet(n, &s.Spec)) > 0 {
			return "does not meet the constraints of " + s.Spec.Name
		}
		replicas := replicasOf(&s.Spec)
		if more, limited := moreOn(n, s.ID, &s.Spec); limited && more == 0 && replicas != nil && *replicas > 0 {
			return "no room for " + s.Spec.Name
		}
	}
	return ""
}

func cancelMove(ctx context.Context, t *target) (*plan, error) {
	v, err := t.volumeStatus(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Undo the move of " + v.Name, Button: "Undo the move"}
	if v.Move == nil || v.Current == nil {
		p.Refused = v.Name + " is not being moved. The move may have ended."
		return p, nil
	}
	p.State = v.Move.ID
	p.Effects = []string{
		"The move to " + v.Move.To.String() + " is canceled, also for the volumes that move with it.",
		"The data stays on " + v.Current.Node.String() + ".",
	}
	if v.Move.Automatic {
		p.Warn = []string{"A drain or a constraint has caused the move. Undo that too, or it is tried again."}
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		return nil, t.api.CancelMove(ctx, v.Name)
	}
	return p, nil
}
