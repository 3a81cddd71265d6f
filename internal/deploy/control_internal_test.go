package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// deployedWith returns the stack shop. Each of its services is given with the names that it depends on.
func deployedWith(services map[string]string) *Deployment {
	d := &Deployment{Plan: &plan.Plan{}, state: &plan.State{}}
	d.state.Deployed = map[string]swarm.ServiceSpec{}
	for name, dependsOn := range services {
		var spec swarm.ServiceSpec
		spec.Name = "shop_" + name
		spec.Labels = map[string]string{stack.Label: "shop", skeplabel.DependsOnLabel: dependsOn, skeplabel.Stop: "true"}
		d.state.Deployed[spec.Name] = spec
		d.state.Services = append(d.state.Services, swarm.Service{Spec: spec})
	}
	d.Plan.Services = d.deployedServices()
	return d
}

// describeSteps returns each step with those before it, such as "db web<db".
func describeSteps(steps []*step) string {
	var all []string
	for _, s := range steps {
		text := s.Name
		for _, earlier := range s.after {
			text += "<" + earlier.Name
		}
		all = append(all, text)
	}
	return strings.ReplaceAll(strings.Join(all, " "), "shop_", "")
}

func TestStepsFor_followsTheDependenciesInTheServices(t *testing.T) {
	chain := map[string]string{"app": "migrate", "migrate": "db", "db": "", "other": ""}
	for name, test := range map[string]struct {
		services map[string]string
		selected []string
		want     string
	}{
		"all":                      {chain, nil, "db migrate<db app<migrate other"},
		"without the one between":  {chain, []string{"shop_app", "shop_db"}, "db app<db"},
		"a cycle":                  {map[string]string{"a": "b", "b": "a,b"}, nil, "b a<b"},
		"a service that is absent": {map[string]string{"a": "gone"}, nil, "a"},
	} {
		d := deployedWith(test.services)
		if got := describeSteps(d.stepsFor(Selection{Services: test.selected}, d.changeToStart)); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestWithDependencies_startsWhatAServiceNeeds(t *testing.T) {
	d := deployedWith(map[string]string{"app": "cache", "cache": "db", "db": "", "other": "db"})
	in := d.withDependencies(Selection{Services: []string{"shop_app"}})
	if got := fmt.Sprint(in.has("shop_cache"), in.has("shop_db"), in.has("shop_other")); got != "true true false" {
		t.Errorf("got %v", in.Services)
	}
}
