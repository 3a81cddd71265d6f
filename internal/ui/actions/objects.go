package actions

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

// removal returns the plan to remove something that must not be in use.
func removal(kind, name string, usedBy []string, effects []string, apply func(context.Context) error) *plan {
	p := &plan{Title: "Remove " + kind + " " + name, Button: "Remove", Effects: effects, Warn: []string{"This cannot be undone."}, removes: true}
	if len(usedBy) > 0 {
		p.Refused = name + " is in use by " + list(usedBy) + "."
		p.Effects, p.Warn = nil, nil
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) { return nil, apply(ctx) }
	return p
}

func removeNetwork(_ context.Context, t *target) (*plan, error) {
	i := slices.IndexFunc(t.view.Networks, func(n *model.Network) bool { return n.ID == t.id })
	if i < 0 {
		return nil, errdefs.ErrNotFound.WithMessage("there is no such network any more")
	}
	n := t.view.Networks[i]
	unused := "Nothing uses it."
	switch {
	case !t.view.User.SeesAll():
		unused = "Nothing in your stacks uses it."
	case t.view.OneEngine && t.view.Kind == model.Swarm && n.Scope == "swarm":
		unused = "No service uses it, and no container on " + t.view.Name + "."
	}
	p := removal("network", n.Name, n.UsedBy, []string{unused}, func(ctx context.Context) error {
		_, err := t.api.NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
		return err
	})
	if why := t.view.NetworkRefusal(n); why != "" {
		p.Refused, p.Effects, p.Warn = why, nil, nil
	}
	return p, nil
}

func removeVolume(_ context.Context, t *target) (*plan, error) {
	node := t.query.Get("node")
	i := slices.IndexFunc(t.view.Volumes, func(v *model.Volume) bool { return v.Name == t.id && (node == "" || v.Node == node) })
	if i < 0 {
		return nil, errdefs.ErrNotFound.WithMessage("there is no such volume any more")
	}
	v := t.view.Volumes[i]
	what := "All data in it is deleted."
	if v.Node == "" && everywhere(t.view) {
		what = "All data in it is deleted, on each node that has a volume of this name."
	}
	effects := []string{what}
	for _, c := range cmp.Or(v.Status, &volumestatus.Volume{}).Copies {
		if c.HasLostWrites {
			effects = append(effects, "The copy on "+c.Node.String()+" "+volumestatus.LostWrites+".")
		}
	}
	return removal("volume", v.Name, v.UsedBy, effects, func(ctx context.Context) error {
		_, err := t.api.VolumeRemove(ctx, v.Name, client.VolumeRemoveOptions{})
		return err
	}), nil
}

// everywhere reports whether the Docker API removes volumes from all nodes, as that of skep does.
func everywhere(view *model.View) bool {
	return view.Kind == model.Engines || slices.ContainsFunc(view.Nodes, func(n *model.Node) bool { return n.Skep })
}

func removeSecret(_ context.Context, t *target) (*plan, error) {
	return removeStored(t, "secret", t.view.Secrets, func(ctx context.Context, id string) error {
		_, err := t.api.SecretRemove(ctx, id, client.SecretRemoveOptions{})
		return err
	})
}

func removeConfig(_ context.Context, t *target) (*plan, error) {
	return removeStored(t, "config", t.view.Configs, func(ctx context.Context, id string) error {
		_, err := t.api.ConfigRemove(ctx, id, client.ConfigRemoveOptions{})
		return err
	})
}

func removeStored(t *target, kind string, all []*model.Secret, remove func(context.Context, string) error) (*plan, error) {
	i := slices.IndexFunc(all, func(s *model.Secret) bool { return s.ID == t.id })
	if i < 0 {
		return nil, errdefs.ErrNotFound.WithMessage("there is no such " + kind + " any more")
	}
	s := all[i]
	effects := []string{"No service uses it. One that did before its last update can no longer be rolled back."}
	return removal(kind, s.Name, s.UsedBy, effects, func(ctx context.Context) error { return remove(ctx, s.ID) }), nil
}
