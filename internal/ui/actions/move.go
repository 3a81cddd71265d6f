package actions

import (
	"context"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"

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
	from, targets := v.Current.Node, moveTargets(t.view, v)
	if len(targets) == 0 {
		p.Refused = "No other node can take " + v.Name + " now."
		return p, nil
	}
	p.State = fingerprint([]any{from.ID, v.Services})
	p.Effects = []string{
		"The managers refuse a node that cannot run its replicas, and say why.",
		"Its data is copied from " + from.String() + " and verified. Other volumes of the same replica move with it.",
		"An older copy stays on " + from.String() + ". If a step fails, the move is undone.",
		"The page Volumes shows the progress.",
	}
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

// moveTargets returns the other nodes that take tasks. The managers check the chosen node before a move begins.
func moveTargets(view *model.View, v *volumestatus.Volume) (targets []option) {
	copies := map[string]*volumestatus.Copy{}
	for _, c := range slices.Concat(v.Copies, v.Unrecorded) {
		copies[c.Node.ID] = c
	}
	for _, n := range view.Nodes {
		switch there := copies[n.ID]; {
		case n.ID == v.Current.Node.ID, !n.Schedulable():
		case there == nil:
			targets = append(targets, option{n.ID, n.Name})
		case there.Origin == localvolume.Moved:
			targets = append(targets, option{n.ID, n.Name + " (replaces its older copy)"})
		default:
			targets = append(targets, option{n.ID, n.Name + " (has another volume of this name)"})
		}
	}
	return targets
}

func cancelMove(ctx context.Context, t *target) (*plan, error) {
	v, err := t.volumeStatus(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Undo the move of " + v.Name, Button: "Undo the move"}
	if v.Move == nil || v.Move.Kind != localvolume.PlainMove || v.Current == nil {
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
