package actions

import (
	"context"
	"net/url"
	"slices"
	"strings"
)

func editEnvironment(ctx context.Context, t *target) (*plan, error) {
	p, s, err := t.editPlan(ctx, "Environment")
	if err != nil || p.Refused != "" {
		return p, err
	}
	var old []pair
	for _, variable := range containerOf(&s.Spec).Env {
		name, value, hasValue := strings.Cut(variable, "=")
		old = append(old, pair{name, value, !hasValue})
	}
	text := formatPairs(old)
	p.Base, p.Effects, p.Warn = fingerprint(text), editEffects(t.view, s.Service), stackWarning(s.Spec.Labels)
	p.Fields = []field{{Name: "environment", Label: "Variables", Type: "textarea", Value: text, Hint: pairsHint}}
	p.apply = func(ctx context.Context, form url.Values) ([]string, error) {
		next, err := parsePairs(textOf(form, "environment"), old)
		if err != nil || slices.Equal(next, old) { // an update without a change would spoil the rollback
			return nil, err
		}
		env := make([]string, len(next))
		for i, v := range next {
			if env[i] = v.name; !v.bare {
				env[i] += "=" + v.value
			}
			if strings.Contains(env[i], "\x00") {
				return nil, invalid("%s has a zero byte, with which no container starts", v.name)
			}
		}
		return t.edit(ctx, s, edits{"TaskTemplate.ContainerSpec.Env": env})
	}
	return p, nil
}
