package model

import (
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"

	"github.com/skep/skep/internal/swarm/model/extension"
)

// nameSet maps the name of an object to the names of the services or containers that use it.
type nameSet map[string]map[string]bool

func (s nameSet) add(object, user string) {
	if s[object] == nil {
		s[object] = map[string]bool{}
	}
	s[object][user] = true
}

// usersOf returns the names of the services and containers that use an object. It merges them from sets,
// sorted and without duplicates.
func usersOf(object string, sets ...nameSet) []string {
	var all []string
	for _, s := range sets {
		all = slices.AppendSeq(all, maps.Keys(s[object]))
	}
	slices.SortFunc(all, compareNames)
	return slices.Compact(all)
}

// ingressKey stands for the ingress network in the sets of users. Services do not name it.
const ingressKey = "/ingress"

// users records which services or containers use each network, volume, secret and config.
type users struct{ networks, volumes, secrets, configs nameSet }

func (c *cluster) serviceUsers() users {
	u := users{networks: nameSet{}, secrets: nameSet{}, configs: nameSet{}}
	for _, s := range c.services {
		if s.base == nil {
			continue
		}
		for _, n := range s.base.Networks {
			u.networks.add(n, s.base.Name)
		}
		if s.base.usesIngress {
			u.networks.add(ingressKey, s.base.Name)
		}
		for _, n := range s.base.Secrets {
			u.secrets.add(n, s.base.Name)
		}
		for _, n := range s.base.Configs {
			u.configs.add(n, s.base.Name)
		}
	}
	return u
}

// containerUsers returns the networks and volumes that containers use. The result is cached until a container
// changes.
func (c *cluster) containerUsers() users {
	if c.users != nil {
		return *c.users
	}
	u := users{networks: nameSet{}, volumes: nameSet{}}
	for _, s := range c.containers {
		for _, n := range s.networks {
			u.networks.add(n, s.user)
		}
		for _, v := range s.volumes {
			u.volumes.add(v, s.user)
		}
	}
	c.users = &u
	return u
}

func (c *cluster) setNetworks(all []network.Summary) {
	c.networks = make([]*Network, 0, len(all))
	names := make(map[string]string, len(all))
	named := make(map[string]int, len(all))
	for _, n := range all {
		named[n.Name]++
	}
	for _, n := range all {
		shown := &Network{
			ID: n.ID, Name: n.Name, Driver: n.Driver, Scope: n.Scope, Stack: n.Labels[stackLabel], key: n.Name,
			Ingress: n.Ingress, Builtin: slices.Contains(engineNetworks, plainName(n.Name)),
		}
		switch {
		case n.Ingress:
			shown.key = ingressKey
		case named[n.Name] > 1 && n.Scope != "swarm":
			shown.key = n.ID
		}
		for _, i := range n.IPAM.Config {
			if i.Subnet.IsValid() {
				shown.Subnets = append(shown.Subnets, i.Subnet.String())
			}
		}
		c.networks = append(c.networks, shown)
		names[n.ID] = n.Name
	}
	slices.SortFunc(c.networks, func(a, b *Network) int { return compareNames(a.Name+" "+a.ID, b.Name+" "+b.ID) })
	c.setNetworkNames(names)
}

func (c *cluster) viewNetworks(services, containers users) []*Network {
	out := make([]*Network, len(c.networks))
	for i, n := range c.networks {
		shown := *n
		shown.UsedBy = usersOf(n.key, services.networks, containers.networks)
		out[i] = &shown
	}
	return out
}

func (c *cluster) setVolumes(all []volume.Volume) {
	c.volumes = make([]*Volume, 0, len(all))
	for _, v := range all {
		shown := &Volume{Name: v.Name, Driver: v.Driver}
		if node, _, named := strings.Cut(v.Name, "/"); named { // NODE/NAME, from skep with --node-names
			shown.Node = node
		} else if !c.manyEngines && v.Driver == "local" {
			shown.Node = c.api.info.Name
		}
		c.volumes = append(c.volumes, shown)
	}
	slices.SortFunc(c.volumes, func(a, b *Volume) int { return compareNames(a.Name, b.Name) })
}

// plainName returns the name of a network or volume without NODE/.
func plainName(name string) string { return name[strings.LastIndexByte(name, '/')+1:] }

func convertSecret(s *swarm.Secret) *Secret {
	return &Secret{ID: s.ID, Name: s.Spec.Name, Created: s.CreatedAt}
}

func convertConfig(s *swarm.Config) *Secret {
	return &Secret{ID: s.ID, Name: s.Spec.Name, Created: s.CreatedAt}
}

func withUsers(all map[string]*Secret, u nameSet) []*Secret {
	others := maps.Clone(u)
	for _, s := range all {
		delete(others, s.Name)
	}
	unlisted := slices.Sorted(maps.Keys(others)) // lists omit former contents
	out := make([]*Secret, 0, len(all))
	for _, s := range all {
		shown := *s
		shown.UsedBy = usersOf(s.Name, u)
		for _, name := range unlisted {
			if extension.IsFormerName(name, s.Name) {
				shown.FormerUsers = append(shown.FormerUsers, usersOf(name, u)...)
			}
		}
		out = append(out, &shown)
	}
	slices.SortFunc(out, func(a, b *Secret) int { return compareNames(a.Name+" "+a.ID, b.Name+" "+b.ID) })
	return out
}
