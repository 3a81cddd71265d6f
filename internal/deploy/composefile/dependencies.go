package composefile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// maxDependencySteps limits the total length of all chains of dependencies in a project. compose-go follows each chain
// in its search for cycles, and cannot be interrupted: 40 services can have 2^39 of them.
const maxDependencySteps = 5_000_000

// dependencyGraph measures the chains of dependencies, with one visit of each service.
type dependencyGraph struct {
	project *Project
	needs   map[string][]string // of the active services
	from    map[string]chains   // by first service; zero while that is being visited
	steps   int                 // of all chains in from
}

// chains is a number of chains and their total length. A service alone is a chain of length 0.
type chains struct{ count, steps int }

// checkDependencies refuses a model with too many chains of dependencies, or with a cycle. The loader has already added
// links and the like to depends_on.
func (p *Project) checkDependencies(profiles []string) error {
	g := dependencyGraph{project: p, needs: map[string][]string{}, from: map[string]chains{}}
	for name, service := range asMap(p.model["services"]) {
		var config types.ServiceConfig
		for _, profile := range asList(asMap(service)["profiles"]) {
			config.Profiles = append(config.Profiles, fmt.Sprint(profile))
		}
		if config.HasProfile(profiles) {
			g.needs[name] = slices.Sorted(maps.Keys(asMap(asMap(service)["depends_on"])))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(g.needs)) {
		if err := g.visit(name, nil); err != nil {
			return err
		}
	}
	return nil
}

// visit measures the chains that begin with a service. path has the services that have led to it.
func (g *dependencyGraph) visit(name string, path []string) error {
	known, visited := g.from[name]
	if known.count > 0 {
		return nil
	}
	path = append(path, name)
	if visited {
		return g.refusal(name, "dependency cycle detected: "+strings.Join(path[slices.Index(path, name):], " -> "))
	}
	g.from[name] = chains{}
	own := chains{count: 1}
	for _, next := range g.needs[name] {
		if err := g.visit(next, path); err != nil {
			return err
		}
		own.count += g.from[next].count
		own.steps += g.from[next].count + g.from[next].steps
	}
	g.from[name] = own
	g.steps += own.steps
	if g.steps > maxDependencySteps {
		return g.refusal(name, fmt.Sprintf("the chains of dependencies in this project have more than %d steps in all; "+
			"leave out dependencies that follow from others", maxDependencySteps))
	}
	return nil
}

func (g *dependencyGraph) refusal(service, reason string) error {
	return g.project.Refusal(reason, "services", service, "depends_on")
}
