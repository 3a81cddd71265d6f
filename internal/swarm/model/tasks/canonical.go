package tasks

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
)

// Canonical returns a copy of a spec that is equal for all specs with the same effect:
// defaults are filled in, and lists are sorted unless their order matters.
func Canonical(spec *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	job := spec.GetReplicatedJob() != nil || spec.GetGlobalJob() != nil
	spec = WithDefaults(spec)
	for _, c := range []*swarmv1.UpdateConfig{spec.GetUpdate(), spec.GetRollback()} {
		if c != nil {
			c.Delay = unlessZero(c.GetDelay())
		}
	}
	spec.Task = canonicalTask(spec.GetTask(), job)
	spec.Endpoint = canonicalEndpoint(spec.GetEndpoint())
	return spec
}

func canonicalTask(spec *swarmv1.TaskSpec, job bool) *swarmv1.TaskSpec {
	if spec == nil {
		return nil
	}
	spec = proto.CloneOf(spec)
	setTaskDefaults(spec)
	if c := spec.GetContainer(); c != nil {
		canonicalContainer(c)
	}
	canonicalRestart(spec.Restart, job)
	canonicalPlacement(spec.Placement)
	slices.SortFunc(spec.Networks, func(a, b *swarmv1.NetworkAttachmentConfig) int { return cmp.Compare(a.GetTarget(), b.GetTarget()) })
	for _, n := range spec.Networks {
		n.Aliases = set(n.Aliases)
	}
	slices.SortFunc(spec.ResourceReferences, func(a, b *swarmv1.ResourceReference) int {
		return cmp.Compare(a.GetResourceId(), b.GetResourceId())
	})
	slices.SortFunc(spec.GetResources().GetReservations().GetGeneric(), func(a, b *swarmv1.GenericResource) int {
		return cmp.Compare(resourceKind(a), resourceKind(b))
	})
	if spec.Resources.GetMemorySwappiness().GetValue() == -1 { // the engine's default
		spec.Resources.MemorySwappiness = nil
	}
	return spec
}

func resourceKind(r *swarmv1.GenericResource) string {
	return cmp.Or(r.GetDiscreteResourceSpec().GetKind(), r.GetNamedResourceSpec().GetKind()+"="+r.GetNamedResourceSpec().GetValue())
}

func canonicalRestart(r *swarmv1.RestartPolicy, job bool) {
	if job && r.Condition == swarmv1.RestartPolicy_ANY {
		r.Condition = swarmv1.RestartPolicy_ON_FAILURE // a completed job is not restarted
	}
	if r.Condition == swarmv1.RestartPolicy_NONE {
		r.Delay, r.MaxAttempts = nil, 0
	}
	if r.Window = unlessZero(r.Window); r.MaxAttempts == 0 { // the window only limits how attempts are counted
		r.Window = nil
	}
}

// canonicalPlacement keeps the order of preferences: tasks are spread by the first one before the
// second one.
func canonicalPlacement(p *swarmv1.Placement) {
	for i, c := range p.Constraints {
		p.Constraints[i] = constraint.Canonical(c)
	}
	p.Constraints = set(p.Constraints)
	for _, on := range p.Platforms {
		on.Architecture, on.Os = constraint.Architecture(on.Architecture), strings.ToLower(on.Os)
	}
	slices.SortFunc(p.Platforms, func(a, b *swarmv1.Platform) int {
		return cmp.Or(cmp.Compare(a.GetOs(), b.GetOs()), cmp.Compare(a.GetArchitecture(), b.GetArchitecture()))
	})
}

// canonicalContainer keeps the order of the command and its arguments, and of name servers and
// search domains, which are tried in order.
func canonicalContainer(c *swarmv1.ContainerSpec) {
	c.Image = canonicalImage(c.Image)
	c.Env = sortedByKey(c.Env, "=")
	c.Groups = set(c.Groups)
	c.Hosts = canonicalHosts(c.Hosts)
	c.DnsConfig.Options = sortedByKey(c.DnsConfig.Options, ":")
	c.CapabilityAdd, c.CapabilityDrop = capabilities(c.CapabilityAdd), capabilities(c.CapabilityDrop)
	c.PidsLimit = max(c.PidsLimit, 0) // -1 means no limit, too
	slices.SortStableFunc(c.Ulimits, func(a, b *swarmv1.ContainerSpec_Ulimit) int { return cmp.Compare(a.GetName(), b.GetName()) })
	if h := c.Healthcheck; h != nil {
		h.Interval, h.Timeout = unlessZero(h.Interval), unlessZero(h.Timeout)
		h.StartPeriod, h.StartInterval = unlessZero(h.StartPeriod), unlessZero(h.StartInterval)
	}
	for _, m := range c.Mounts {
		canonicalMount(m)
	}
	slices.SortFunc(c.Mounts, func(a, b *swarmv1.Mount) int { return cmp.Compare(a.GetTarget(), b.GetTarget()) })
	for _, r := range c.Secrets {
		canonicalFile(r.GetFile(), "/run/secrets")
	}
	slices.SortFunc(c.Secrets, func(a, b *swarmv1.SecretReference) int {
		return cmp.Or(cmp.Compare(a.GetFile().GetName(), b.GetFile().GetName()), cmp.Compare(a.GetSecretId(), b.GetSecretId()))
	})
	for _, r := range c.Configs {
		canonicalFile(r.GetFile(), "/")
	}
	slices.SortFunc(c.Configs, func(a, b *swarmv1.ConfigReference) int {
		return cmp.Or(cmp.Compare(a.GetFile().GetName(), b.GetFile().GetName()), cmp.Compare(a.GetConfigId(), b.GetConfigId()))
	})
}

// canonicalImage adds the default registry and tag to short names.
func canonicalImage(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name // such as an image ID
	}
	return reference.TagNameOnly(named).String()
}

func canonicalMount(m *swarmv1.Mount) {
	m.Target = path.Clean(m.Target)
	if m.Consistency == swarmv1.Mount_CONSISTENT {
		m.Consistency = swarmv1.Mount_DEFAULT
	}
	if m.GetTmpfsOptions().GetMode() == 0o1777 {
		m.TmpfsOptions.Mode = 0
	}
}

// canonicalFile takes the directory to which the file's name is relative.
func canonicalFile(f *swarmv1.FileTarget, dir string) {
	if f == nil {
		return
	}
	f.Uid, f.Gid = cmp.Or(f.Uid, "0"), cmp.Or(f.Gid, "0")
	if !path.IsAbs(f.Name) {
		f.Name = path.Join(dir, f.Name)
	}
}

// canonicalHosts returns one line per name. Addresses of the same name keep their order, because
// programs try them in order.
func canonicalHosts(lines []string) []string {
	var hosts []string
	for _, line := range lines {
		fields := strings.Fields(line)
		for _, name := range fields[min(1, len(fields)):] {
			hosts = append(hosts, name+" "+fields[0])
		}
	}
	return sortedByKey(hosts, " ")
}

func canonicalEndpoint(e *swarmv1.EndpointSpec) *swarmv1.EndpointSpec {
	if e == nil {
		return nil
	}
	e = proto.CloneOf(e)
	slices.SortFunc(e.Ports, func(a, b *swarmv1.PortConfig) int {
		return cmp.Or(
			cmp.Compare(a.GetTargetPort(), b.GetTargetPort()), cmp.Compare(a.GetProtocol(), b.GetProtocol()),
			cmp.Compare(a.GetPublishedPort(), b.GetPublishedPort()), cmp.Compare(a.GetPublishMode(), b.GetPublishMode()),
			cmp.Compare(a.GetName(), b.GetName()))
	})
	return e
}

// capabilities returns the names sorted and in the kernel's spelling, without duplicates.
func capabilities(names []string) []string {
	for i, name := range names {
		if name = strings.ToUpper(name); name != "ALL" && !strings.HasPrefix(name, "CAP_") {
			name = "CAP_" + name
		}
		names[i] = name
	}
	return set(names)
}

// set sorts the strings and removes duplicates. It may modify the slice.
func set(texts []string) []string {
	slices.Sort(texts)
	return slices.Compact(texts)
}

// sortedByKey sorts the strings by the part before the separator. Strings with the same key keep
// their order, which determines which of them is used. It may modify the slice.
func sortedByKey(texts []string, separator string) []string {
	slices.SortStableFunc(texts, func(a, b string) int {
		a, _, _ = strings.Cut(a, separator)
		b, _, _ = strings.Cut(b, separator)
		return cmp.Compare(a, b)
	})
	return texts
}

// unlessZero returns nil for a zero duration, for fields whose default is zero.
func unlessZero(d *durationpb.Duration) *durationpb.Duration {
	if d.AsDuration() == 0 {
		return nil
	}
	return d
}
