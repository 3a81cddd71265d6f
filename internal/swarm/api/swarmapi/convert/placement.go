package convert

import (
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func placementOf(p *swarmv1.Placement) *api.Placement {
	if p == nil {
		return nil
	}
	out := &api.Placement{Constraints: p.GetConstraints(), MaxReplicas: p.GetMaxReplicas()}
	for _, preference := range p.GetPreferences() {
		if s := preference.GetSpread(); s != nil {
			out.Preferences = append(out.Preferences, api.PlacementPreference{Spread: &api.SpreadOver{SpreadDescriptor: s.GetSpreadDescriptor()}})
		}
	}
	for _, on := range p.GetPlatforms() {
		out.Platforms = append(out.Platforms, api.Platform{Architecture: on.GetArchitecture(), OS: on.GetOs()})
	}
	return out
}

func storedPlacement(r *specError, p *api.Placement) *swarmv1.Placement {
	if p == nil {
		return nil
	}
	out := &swarmv1.Placement{Constraints: p.Constraints, MaxReplicas: p.MaxReplicas}
	for _, preference := range p.Preferences {
		if preference.Spread == nil {
			r.set("invalid placement preference: say over what to spread, as in spread=node.labels.zone")
			continue
		}
		out.Preferences = append(out.Preferences, &swarmv1.PlacementPreference{Preference: &swarmv1.PlacementPreference_Spread{
			Spread: &swarmv1.SpreadOver{SpreadDescriptor: preference.Spread.SpreadDescriptor},
		}})
	}
	for _, on := range p.Platforms {
		out.Platforms = append(out.Platforms, &swarmv1.Platform{Architecture: on.Architecture, Os: on.OS})
	}
	return out
}
