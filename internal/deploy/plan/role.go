package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// checkRole refuses the steps that the managers would refuse for the user's role, so that a deploy does not stop
// half way. Only the managers know of other stacks' volumes, and of services that use this stack's secrets.
func (p *planner) checkRole() {
	u := p.have.User
	if u.IsAdmin() {
		return
	}
	if !slices.Contains(u.Stacks, p.Stack) {
		p.problems = nil // they follow from the wrong name
		p.refuse("user %s with the role %s may not deploy the stack %s, only %s",
			u.Name, u.Role, p.Stack, cmp.Or(strings.Join(u.Stacks, ", "), "none"))
		return
	}
	for _, image := range p.Builds {
		p.refuse("user %s with the role %s may not build %s: push the image to a registry, and use image instead of build",
			u.Name, u.Role, image)
	}
	facts := p.facts()
	for _, n := range p.Networks {
		if n.Action == Create {
			p.refuseIf(access.CheckNetwork(u, facts.Networks[n.Name]), "network "+n.Name)
		}
	}
	for _, c := range p.Contents {
		switch {
		case c.Action != Create:
		case c.Kind == stack.Secret:
			p.refuseIf(access.CheckSecret(u, convert.StoredSecretSpec(c.SecretSpec())), "secret "+c.Name)
		default:
			p.refuseIf(access.CheckConfig(u, convert.StoredConfigSpec(c.ConfigSpec())), "config "+c.Name)
		}
	}
	for _, s := range p.Services {
		if s.Action != Keep && s.Old != nil {
			p.refuseIf(p.checkSpec(s.Old.Spec, facts), "only an admin can change service "+s.Name+" as it is now")
		}
		if s.Action != Keep && s.Action != Remove {
			p.refuseIf(p.checkNewSpec(s, facts), "service "+s.Name)
		}
	}
}

// checkNewSpec names the keys of the file in place of the label that they have become.
func (p *planner) checkNewSpec(s *Service, facts access.Facts) error {
	for _, want := range p.want.Services {
		if u := p.have.User; want.Spec.Name == s.Name && len(want.RunKeys) > 0 {
			return access.Denied("user %s with the role %s may not use %s (the label %s): ask an admin",
				u.Name, u.Role, words.List(want.RunKeys), skeplabel.Run)
		}
	}
	return p.checkSpec(s.Spec, facts)
}

func (p *planner) refuseIf(err error, subject string) {
	if err != nil {
		p.refuse("%s: %v", subject, err)
	}
}

func (p *planner) checkSpec(spec swarm.ServiceSpec, facts access.Facts) error {
	return p.checkSpecFor(p.have.User, spec, facts)
}

// checkSpecFor leaves out secrets and configs: the plan has refused those that the user does not see.
func (p *planner) checkSpecFor(u *access.User, spec swarm.ServiceSpec, facts access.Facts) error {
	stored, err := p.stored(spec)
	if err != nil {
		return err
	}
	if container := stored.GetTask().GetContainer(); container != nil {
		container.Secrets, container.Configs = nil, nil
	}
	if old := p.existing(spec.Name); old != nil {
		facts.Stored = p.storedService(old.Spec).GetSpec()
	}
	return access.CheckService(u, stored, facts)
}

// facts returns the networks that the swarm has or will have, by name, and the specs of the stack.
func (p *planner) facts() access.Facts {
	networks := map[string]*swarmv1.NetworkSpec{}
	for _, n := range p.have.Networks {
		networks[n.Name] = networkSpec(network.CreateRequest{Name: n.Name, Driver: n.Driver, Labels: n.Labels})
	}
	for _, n := range p.Networks {
		if n.Action == Create {
			networks[n.Name] = networkSpec(n.Request)
		}
	}
	facts := access.Facts{Networks: networks}
	for _, spec := range p.have.Deployed {
		facts.Specs = append(facts.Specs, p.storedService(spec).GetSpec())
	}
	return facts
}

// networkSpec returns the parts of a new network that a role may forbid.
func networkSpec(r network.CreateRequest) *swarmv1.NetworkSpec {
	spec := &swarmv1.NetworkSpec{
		Annotations:  &swarmv1.Annotations{Name: r.Name, Labels: r.Labels},
		DriverConfig: &swarmv1.Driver{Name: r.Driver, Options: r.Options},
		Ipv6Enabled:  r.EnableIPv6 != nil && *r.EnableIPv6,
	}
	if ipam := r.IPAM; ipam != nil {
		spec.Ipam = &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{Name: ipam.Driver, Options: ipam.Options}}
		for _, c := range ipam.Config {
			spec.Ipam.Configs = append(spec.Ipam.Configs, &swarmv1.IPAMConfig{Subnet: c.Subnet.String()})
		}
	}
	return spec
}

// refuseMissing refuses an external secret or config that the user does not see.
func (p *planner) refuseMissing(c stack.Content) {
	if p.have.User.IsAdmin() {
		p.refuse("%s %s is external, but does not exist: docker %[1]s create %[2]s FILE", c.Kind, c.Name)
		return
	}
	name := p.Stack + "_" + strings.TrimPrefix(c.Name, p.Stack+"_")
	p.refuse("%s %s is external, but not in your stacks, and a deployer can use no other. Set name: %s, and run: "+
		"docker %[1]s create --label %[4]s=%[5]s %[3]s FILE", c.Kind, c.Name, name, stack.Label, p.Stack)
}

// grantAdvice returns the end of a sentence about a network that a deployer does not see, or "".
func (p *planner) grantAdvice() string {
	if p.have.User.IsAdmin() {
		return ""
	}
	return ", as an admin. If it exists, the grant lacks it: skep user add --replace --network"
}
