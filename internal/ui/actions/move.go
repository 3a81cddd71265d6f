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
	from := v.Current.Node
	lost := lostWritesNear(t.view, v)
	targets := moveTargets(t.view, v, lost)
	if len(targets) == 0 {
		p.Refused = "No other node can take " + v.Name + " now."
		return p, nil
	}
	p.State = fingerprint([]any{from.ID, v.Services, lost})
	p.Effects = []string{
		"The managers refuse a node that cannot run its replicas, and say why.",
		"Its data is copied from " + from.String() + " and verified. Other volumes of the same replica move with it.",
		"An older copy stays on " + from.String() + ". If a step fails, the move is undone.",
		"The page Volumes shows the progress.",
	}
	if len(v.Services) > 0 {
		p.Warn = []string{"The tasks of " + list(v.Services) + " that mount it stop for the last part of the copy."}
	}
	options := targets
	if lost[targets[0].Value] != nil { // browsers select the first one
		options = slices.Concat([]option{{"", "Choose a node"}}, targets)
	}
	p.Fields = []field{{Name: "node", Label: "To node", Type: "select", Options: options}}
	if len(v.Copies)+len(v.Unrecorded)+len(lost) > 0 {
		label := "Delete the data that the chosen node has in the volumes that move"
		if len(lost) > 0 {
			label += ", even if it " + volumestatus.LostWrites
		}
		p.Fields = append(p.Fields, field{Name: "replace", Type: "checkbox", Label: label})
	}
	p.risks = func(form url.Values) []string { return moveRisks(v, lost, form.Get("node"), form.Get("replace") != "") }
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		node := form.Get("node")
		if node == "" {
			return nil, invalid("choose a node")
		}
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

// lostWritesNear returns the names of the volumes that have a copy with lost writes, by the ID of its node. It looks at v and
// at the other volumes of its stack, which may move with it.
func lostWritesNear(view *model.View, v *volumestatus.Volume) map[string][]string {
	volumes := []*volumestatus.Volume{v}
	for _, other := range view.Volumes {
		if s := other.Status; s != nil && s.Name != v.Name && s.Stack != "" && s.Stack == v.Stack {
			volumes = append(volumes, s)
		}
	}
	lost := map[string][]string{}
	for _, volume := range volumes {
		for _, c := range volume.Copies {
			if c.HasLostWrites {
				lost[c.Node.ID] = append(lost[c.Node.ID], volume.Name)
			}
		}
	}
	return lost
}

// moveRisks returns the harm that a move to a node would do. lost is the result of lostWritesNear.
func moveRisks(v *volumestatus.Volume, lost map[string][]string, nodeID string, replaces bool) []string {
	there := copyOn(v, nodeID)
	switch {
	case lost[nodeID] != nil && replaces:
		return []string{"That node's copy of " + list(lost[nodeID]) + " " + volumestatus.LostWrites +
			", and the move deletes them for good. The stack's page says how to save them first."}
	case lost[nodeID] == nil && !replaces && there != nil && there.Origin != localvolume.Moved: // the managers refuse lost writes at once
		return []string{"Unless the volume of this name on " + there.Node.String() + " is empty, the move will be undone."}
	}
	return nil
}

// copyOn returns the copy of a volume on a node that is not its home, or nil.
func copyOn(v *volumestatus.Volume, nodeID string) *volumestatus.Copy {
	for _, c := range slices.Concat(v.Copies, v.Unrecorded) {
		if c.Node.ID == nodeID {
			return c
		}
	}
	return nil
}

// moveTargets returns the other nodes that take tasks, those with lost writes last. The managers check the chosen node before a
// move begins.
func moveTargets(view *model.View, v *volumestatus.Volume, lost map[string][]string) []option {
	var targets, last []option
	for _, n := range view.Nodes {
		switch there := copyOn(v, n.ID); {
		case n.ID == v.Current.Node.ID, !n.Schedulable():
		case lost[n.ID] != nil:
			last = append(last, option{n.ID, n.Name + " (" + volumestatus.LostWrites + ")"})
		case there == nil:
			targets = append(targets, option{n.ID, n.Name})
		case there.Origin == localvolume.Moved:
			targets = append(targets, option{n.ID, n.Name + " (replaces its older copy)"})
		default:
			targets = append(targets, option{n.ID, n.Name + " (has another volume of this name)"})
		}
	}
	return append(targets, last...)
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
