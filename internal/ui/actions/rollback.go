package actions

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/ui/definition"
)

func rollBackService(ctx context.Context, t *target) (*plan, error) {
	s, err := t.service(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Roll back " + s.Spec.Name, Button: "Roll back", State: fingerprint([]any{s.Spec, s.PreviousSpec}), home: "/services/" + s.ID}
	if s.PreviousSpec == nil {
		p.Refused = s.Spec.Name + " has no previous settings: it has not been updated yet, or was rolled back."
		return p, nil
	}
	if gone := definition.MissingContent(t.view, storedService(s.ID, *s.PreviousSpec).GetSpec()); gone != "" {
		p.Refused = "The previous settings need the " + gone + ", which has been removed."
		return p, nil
	}
	p.Changes = differences(&s.Spec, s.PreviousSpec)
	if len(p.Changes) == 0 {
		p.Effects = []string{"The previous settings are the same as the present ones."}
	}
	if replacesTasks(&s.Spec, s.PreviousSpec) {
		effects := pace(t.view, s, s.Spec.RollbackConfig, "rollback")
		state := cmp.Or(s.UpdateStatus, &swarm.UpdateStatus{}).State
		if len(effects) > 1 && (state == swarm.UpdateStateUpdating || state == swarm.UpdateStatePaused) {
			effects[0] = "The update has not finished: tasks with the previous settings stay, and the others are replaced."
		}
		p.Effects = append(p.Effects, effects...)
	}
	if stack := s.Spec.Labels[swarmv1.LabelStack]; stack != "" {
		p.Effects = append(p.Effects, "The other services of the stack "+stack+" stay as they are. To undo a whole deploy, use the stack's page.")
	}
	p.apply = func(ctx context.Context, _ url.Values) ([]string, error) {
		return t.update(ctx, s, client.ServiceUpdateOptions{Spec: s.Spec, Rollback: "previous"})
	}
	return p, nil
}

func replacesTasks(now, next *swarm.ServiceSpec) bool {
	return !reflect.DeepEqual(now.TaskTemplate, next.TaskTemplate) || !reflect.DeepEqual(now.EndpointSpec, next.EndpointSpec)
}

// differences returns what changes from one spec to another. Of the environment it has only names, since
// its values may be secret.
func differences(now, next *swarm.ServiceSpec) []change {
	var all []change
	a, b := containerOf(now), containerOf(next)
	if a.Image != b.Image {
		x, y := imageTexts(a.Image, b.Image)
		all = append(all, change{"Image", x, y})
	}
	if x, y := replicasText(now), replicasText(next); x != y {
		all = append(all, change{"Replicas", x, y})
	}
	all = append(all, environmentChanges(a.Env, b.Env)...)
	if others := otherChanges(now, next, a, b); len(others) > 0 {
		all = append(all, change{"Other settings", "", "different: " + strings.Join(others, ", ")})
	}
	return all
}

func containerOf(s *swarm.ServiceSpec) swarm.ContainerSpec {
	return *cmp.Or(s.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
}

// imageTexts returns the names of two images, with the beginnings of their digests if only these differ.
func imageTexts(now, next string) (string, string) {
	a, x, _ := strings.Cut(now, "@")
	b, y, _ := strings.Cut(next, "@")
	if a != b {
		return a, b
	}
	short := func(name, digest string) string {
		if digest == "" {
			return name
		}
		return name + "@" + digest[:min(len(digest), len("sha256:")+12)]
	}
	return short(a, x), short(b, y)
}

func replicasText(s *swarm.ServiceSpec) string {
	if n := replicasOf(s); n != nil {
		return strconv.FormatUint(*n, 10)
	}
	return "one on each node"
}

func environmentChanges(now, next []string) []change {
	a, b := byName(now), byName(next)
	either := byName(slices.Concat(now, next))
	var all []change
	for _, name := range slices.Sorted(maps.Keys(either)) {
		x, before := a[name]
		y, after := b[name]
		switch {
		case !after:
			all = append(all, change{"Environment: " + name, "set", "not set"})
		case !before:
			all = append(all, change{"Environment: " + name, "not set", "set"})
		case x != y:
			all = append(all, change{"Environment: " + name, "set", "another value"})
		}
	}
	return all
}

func byName(env []string) map[string]string {
	all := map[string]string{}
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		all[name] = value
	}
	return all
}

// otherChanges returns names of what else differs.
func otherChanges(now, next *swarm.ServiceSpec, a, b swarm.ContainerSpec) []string {
	x, y := now.TaskTemplate, next.TaskTemplate
	var names []string
	for _, c := range []struct {
		name string
		a, b any
	}{
		{"command", [][]string{a.Command, a.Args}, [][]string{b.Command, b.Args}},
		{"mounts", a.Mounts, b.Mounts},
		{"secrets", a.Secrets, b.Secrets},
		{"configs", a.Configs, b.Configs},
		{"health check", a.Healthcheck, b.Healthcheck},
		{"user", a.User, b.User},
		{"networks", x.Networks, y.Networks},
		{"resources", x.Resources, y.Resources},
		{"placement", x.Placement, y.Placement},
		{"restart policy", x.RestartPolicy, y.RestartPolicy},
		{"log driver", x.LogDriver, y.LogDriver},
		{"ports", now.EndpointSpec, next.EndpointSpec},
		{"update settings", []any{now.UpdateConfig, now.RollbackConfig}, []any{next.UpdateConfig, next.RollbackConfig}},
		{"labels", []any{now.Labels, a.Labels}, []any{next.Labels, b.Labels}},
	} {
		if fingerprint(c.a) != fingerprint(c.b) {
			names = append(names, c.name)
		}
	}
	return names
}
