package convert

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/mount"
	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Since API version 1.25 a service's networks are in its task spec. Since 1.44 the old
// field in the service spec is ignored.
var networksInTask, NetworksInTaskOnly = apiversion.Version{Major: 1, Minor: 25}, apiversion.Version{Major: 1, Minor: 44}

// ServiceForVersion returns a service as version v of the API shows it. Clients up to 1.24
// expect networks in the service spec: without them, their next update would detach the
// service from its networks. Clients from 1.25 to 1.43 get them there if the service was
// created that way, which besideTask reports.
func ServiceForVersion(v apiversion.Version, s api.Service, besideTask bool) any {
	if !v.Less(networksInTask) && !(besideTask && v.Less(NetworksInTaskOnly)) {
		return s
	}
	var old struct {
		api.Service
		Spec struct {
			api.ServiceSpec
			Networks []api.NetworkAttachmentConfig `json:",omitempty"`
		}
	}
	old.Service, old.Spec.ServiceSpec, old.Spec.Networks = s, s.Spec, s.Spec.TaskTemplate.Networks
	return old
}

// KeepNewerFields copies the fields that are newer than API version v, and not set by the
// client, from the service's current spec. Old clients do not know these fields and must
// not reset them. New clients may use an old version because of one old engine, so fields
// that they set are kept.
func KeepNewerFields(v apiversion.Version, s *api.ServiceSpec, of api.ServiceSpec) {
	before := func(minor int) bool { return v.Less(apiversion.Version{Major: 1, Minor: minor}) }
	task, old := &s.TaskTemplate, &of.TaskTemplate
	if p := task.Placement; p != nil && before(40) {
		keepField(&p.MaxReplicas, orZero(old.Placement).MaxReplicas)
	}
	if needs := task.Resources; needs != nil {
		had := orZero(old.Resources)
		if needs.Limits != nil && before(41) {
			keepField(&needs.Limits.Pids, orZero(had.Limits).Pids)
		}
		if before(52) {
			keepField(&needs.SwapBytes, had.SwapBytes)
			keepField(&needs.MemorySwappiness, had.MemorySwappiness)
		}
	}
	if before(41) && s.Mode == (api.ServiceMode{}) {
		s.Mode.ReplicatedJob, s.Mode.GlobalJob = of.Mode.ReplicatedJob, of.Mode.GlobalJob
	}
	if task.ContainerSpec != nil {
		keepNewerContainerFields(before, task.ContainerSpec, orZero(old.ContainerSpec))
	}
}

func keepNewerContainerFields(before func(minor int) bool, c *api.ContainerSpec, old api.ContainerSpec) {
	had := orZero(old.Privileges)
	if before(40) {
		if c.Sysctls == nil {
			c.Sysctls = old.Sysctls
		}
		if c.Privileges != nil && c.Privileges.CredentialSpec != nil {
			keepField(&c.Privileges.CredentialSpec.Config, orZero(had.CredentialSpec).Config)
		}
	}
	if before(41) {
		if c.CapabilityAdd == nil && c.CapabilityDrop == nil {
			c.CapabilityAdd, c.CapabilityDrop = old.CapabilityAdd, old.CapabilityDrop
		}
		if c.Ulimits == nil {
			c.Ulimits = old.Ulimits
		}
	}
	if before(44) {
		if p := c.Privileges; p != nil {
			keepField(&p.Seccomp, had.Seccomp)
			keepField(&p.AppArmor, had.AppArmor)
			keepField(&p.NoNewPrivileges, had.NoNewPrivileges)
		}
		if c.Healthcheck != nil {
			keepField(&c.Healthcheck.StartInterval, orZero(old.Healthcheck).StartInterval)
		}
	}
	if before(46) {
		keepField(&c.OomScoreAdj, old.OomScoreAdj)
		for _, m := range c.Mounts {
			there := slices.IndexFunc(old.Mounts, func(o mount.Mount) bool { return o.Target == m.Target })
			if m.TmpfsOptions != nil && m.TmpfsOptions.Options == nil && there >= 0 {
				m.TmpfsOptions.Options = orZero(old.Mounts[there].TmpfsOptions).Options
			}
		}
	}
}

// keepField sets a field that has the zero value to had.
func keepField[T comparable](field *T, had T) { *field = cmp.Or(*field, had) }

// orZero returns what p points to, or the zero value if it is nil.
func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
