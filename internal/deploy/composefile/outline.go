package composefile

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/types"
)

// Outline is what commands other than a deploy need to know of a project.
type Outline struct {
	Name string
	// Volumes has the name in the swarm for the key of each named volume.
	Volumes map[string]string
	// Profiles has an entry for each service and job, which is empty if that has no profiles.
	Profiles map[string][]string
	// Inactive has the services and jobs that the active profiles leave out. It is empty if no profile is active.
	Inactive []string
}

// ReadOutline reads a project. Unlike [Load], it needs none of the variables and files that the services use. As in Compose,
// a project that COMPOSE_PROJECT_NAME names needs no Compose file.
func ReadOutline(ctx context.Context, o Options) (Outline, error) {
	return interruptible(ctx, func() (Outline, error) { return readOutline(o) })
}

func readOutline(o Options) (Outline, error) {
	p := &Project{}
	found, err := p.discover(o)
	if err != nil {
		return Outline{}, err
	}
	profiles := activeProfiles(o, found.Environment)
	if len(found.ConfigPaths) == 0 {
		name := cmp.Or(o.Name, found.Environment[consts.ComposeProjectName])
		if name == "" || len(o.Profiles) > 0 {
			return Outline{}, ErrNoProject
		}
		return Outline{Name: name}, nil
	}
	if _, err := p.scan(found, o.Name, o.Stdin); err != nil {
		return Outline{}, err
	}
	outline := Outline{Name: cmp.Or(o.Name, p.defaultName), Volumes: map[string]string{}, Profiles: map[string][]string{}}
	variables := types.Mapping{consts.ComposeProjectName: outline.Name}.Merge(found.Environment)
	for _, d := range p.documents {
		outline.addVolumes(d.tree, variables)
		outline.addProfiles(d.tree, variables)
	}
	outline.Inactive = outline.leftOutBy(profiles)
	return outline, nil
}

func (o *Outline) addVolumes(tree any, variables types.Mapping) {
	for key, value := range asMap(asMap(tree)["volumes"]) {
		external := asMap(value)["external"]
		name := cmp.Or(pathOf(asMap(value)["name"], ""), pathOf(asMap(external)["name"], ""))
		if external == true {
			name = cmp.Or(name, key)
		}
		name = (&meter{variables: variables}).expand(name)
		o.Volumes[key] = cmp.Or(name, o.Volumes[key], o.Name+"_"+key)
	}
}

// addProfiles adds the profiles in a document to those in earlier ones. An empty list stands for !reset.
func (o *Outline) addProfiles(tree any, variables types.Mapping) {
	for name, service := range servicesOf(tree) {
		value, hasKey := service["profiles"]
		profiles := o.Profiles[name]
		if hasKey && len(asList(value)) == 0 {
			profiles = nil
		}
		for _, profile := range asList(value) {
			profiles = append(profiles, (&meter{variables: variables}).expand(pathOf(profile, "")))
		}
		o.Profiles[name] = profiles
	}
}

func (o *Outline) leftOutBy(active []string) []string {
	if len(active) == 0 || slices.Contains(active, "*") {
		return nil
	}
	isActive := func(profile string) bool { return slices.Contains(active, profile) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o.Profiles)), func(name string) bool {
		return len(o.Profiles[name]) == 0 || slices.ContainsFunc(o.Profiles[name], isActive)
	})
}
