package plan

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
)

// A secret or config is never changed. New data goes into a new version, named NAME.v2 and so on. So a rollback
// finds the old data, also on Docker's swarm mode, and a service is updated once, in its turn.

// Content is the plan for a version of a secret or config.
type Content struct {
	Kind   stack.Kind
	Name   string
	Action Action
	ID     string        `json:"-"` // empty before it is created
	Source stack.Content `json:"-"`
}

// Stored is a secret or config of the swarm.
type Stored struct {
	Kind       stack.Kind
	ID, Name   string
	Version    uint64
	Labels     map[string]string
	Templating string
	// HasData is set if it is a version of one in the stack, and has the same data.
	HasData bool
}

// IsVersionOf reports whether s has the name of a version of c.
func (s Stored) IsVersionOf(c stack.Content) bool { return s.version(c) > 0 }

func (s Stored) version(c stack.Content) int {
	number, isLater := strings.CutPrefix(s.Name, c.Name+".v")
	switch n, err := strconv.Atoi(number); {
	case s.Kind != c.Kind:
		return 0
	case s.Name == c.Name:
		return 1
	case isLater && err == nil && !c.External:
		return n
	}
	return 0
}

func (p *planner) planContents() {
	for _, want := range p.want.Contents {
		c := p.planContent(want)
		p.contents[string(want.Kind)+" "+want.Name] = c
		if !want.External {
			p.Contents = append(p.Contents, c)
		}
	}
}

func (p *planner) planContent(want stack.Content) Content {
	latest := 0
	for _, has := range p.have.Contents {
		if !has.IsVersionOf(want) {
			continue
		}
		if !want.External && !p.isOwn(has.Labels) {
			p.refuse("%s %s exists, but not in this stack: set external: true to use it", has.Kind, has.Name)
		}
		if want.External || has.HasData && has.Templating == want.Templating && containsAll(has.Labels, want.Labels) {
			return Content{Kind: has.Kind, Name: has.Name, Action: Keep, ID: has.ID, Source: want}
		}
		latest = max(latest, has.version(want))
	}
	c := Content{Kind: want.Kind, Name: want.Name, Action: Create, Source: want}
	if latest > 0 {
		c.Name = fmt.Sprintf("%s.v%d", want.Name, latest+1)
	}
	if want.External {
		p.refuseMissing(want)
	} else if err := c.check(); err != nil {
		p.refuse("%s %s: %s", c.Kind, c.Name, message(err))
	}
	return c
}

func (c Content) check() error {
	if c.Kind == stack.Secret {
		return validate.Secret(convert.StoredSecretSpec(c.SecretSpec()))
	}
	return validate.Config(convert.StoredConfigSpec(c.ConfigSpec()))
}

// SecretSpec returns the spec that creates a secret.
func (c Content) SecretSpec() swarm.SecretSpec {
	config := c.ConfigSpec()
	return swarm.SecretSpec{Annotations: config.Annotations, Data: config.Data, Templating: config.Templating}
}

// ConfigSpec returns the spec that creates a config.
func (c Content) ConfigSpec() swarm.ConfigSpec {
	spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: c.Name, Labels: c.Source.Labels}, Data: c.Source.Data}
	if c.Source.Templating != "" {
		spec.Templating = &swarm.Driver{Name: c.Source.Templating}
	}
	return spec
}

// SetID puts the ID of a secret or config that has been created into the planned specs.
func (p *Plan) SetID(c Content, id string) {
	for _, s := range p.Services {
		container := cmp.Or(s.Spec.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
		for _, r := range container.Secrets {
			if c.Kind == stack.Secret && r.SecretName == c.Name {
				r.SecretID = id
			}
		}
		for _, r := range container.Configs {
			if c.Kind == stack.Config && r.ConfigName == c.Name {
				r.ConfigID = id
			}
		}
	}
}
