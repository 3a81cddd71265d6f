package access

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Facts are what CheckService needs to know of other objects.
type Facts struct {
	// Networks has the networks by the Target in the spec. One that is missing does not exist.
	Networks map[string]*swarmv1.NetworkSpec
	// Secrets and Configs have labels by ID. For a former content, they are the labels of the original.
	Secrets, Configs map[string]map[string]string
	// ForeignVolumes are names that the user must not mount although they may begin with one of its stacks: volumes
	// that exist with options, another driver or another stack's label, or that a service defines so. Entries may
	// contain templates; a foreign stack shop_eu is given as "shop_eu_{{".
	ForeignVolumes []string
	// Services has the labels of all services by name. Only specs with the label skep.after need it.
	Services map[string]map[string]string
	// Stored is the current spec of the service, or nil for a new service. Specs are those of all services. Only specs
	// with bind mounts need the latter.
	Stored *swarmv1.ServiceSpec
	Specs  []*swarmv1.ServiceSpec
	// IsUnchanged is set if the user does not store the spec, which is that of an existing task, for example.
	IsUnchanged bool
}

// containerPath is the beginning of the API's names for the fields of a container's spec.
const containerPath = "TaskTemplate.ContainerSpec."

// CheckService returns a permission error unless u may store a service with this spec, by a create, an update or a
// rollback.
func CheckService(u *User, spec *swarmv1.ServiceSpec, facts Facts) error {
	if u.IsAdmin() {
		return nil
	}
	bindError := u.checkBinds(spec, facts)
	spec = proto.CloneOf(spec)
	if c := spec.GetTask().GetContainer(); c != nil {
		c.Mounts = slices.DeleteFunc(c.Mounts, isBind) // the other checks allow none
	}
	a, task := spec.GetAnnotations(), spec.GetTask()
	if err := u.checkOwner("service", a); err != nil {
		return err
	}
	if err := u.checkLabels(skeplabel.OnService, "Labels", a.GetLabels()); err != nil {
		return err
	}
	if err := u.checkRunOptions(a.GetLabels()[skeplabel.Run]); err != nil {
		return err
	}
	if err := u.checkContainerLabels(task.GetContainer().GetLabels(), a.GetLabels()[swarmv1.LabelStack]); err != nil {
		return err
	}
	if bindError != nil {
		return bindError
	}
	if err := u.checkMounts(task.GetContainer().GetMounts(), facts.ForeignVolumes); err != nil {
		return err
	}
	if err := u.checkFields(spec, serviceFields); err != nil {
		return err
	}
	if err := u.checkCapabilities(task.GetContainer().GetCapabilityAdd()); err != nil {
		return err
	}
	if err := u.checkPriority(task.GetContainer()); err != nil {
		return err
	}
	if err := u.checkLogDriver(task.GetLogDriver()); err != nil {
		return err
	}
	if err := u.checkAttachments(slices.Concat(task.GetNetworks(), spec.GetNetworks()), facts.Networks); err != nil {
		return err
	}
	if err := u.checkReferences(task.GetContainer(), facts); err != nil {
		return err
	}
	if err := u.checkPorts(spec); err != nil {
		return err
	}
	return u.checkAfter(a, facts.Services)
}

func (u *User) checkRunOptions(label string) error {
	options, err := runoptions.Parse(label)
	if err != nil {
		return u.deny("set an invalid label %q in Labels: %v", skeplabel.Run, err)
	}
	if names := options.NeedingAdmin(); len(names) > 0 {
		return u.deny("set this --%s by the label %q in Labels: remove it, or ask an admin", names[0], skeplabel.Run)
	}
	return nil
}

func (u *User) checkContainerLabels(labels map[string]string, stack string) error {
	if other, ok := labels[swarmv1.LabelStack]; ok && other != stack {
		return u.deny("set the label %s=%q in %sLabels: use the service's stack, %s",
			swarmv1.LabelStack, other, containerPath, stack)
	}
	return u.checkLabels(skeplabel.OnContainer, containerPath+"Labels", labels)
}

// checkCapabilities allows those that engines give to every container, so that a service can drop all others.
func (u *User) checkCapabilities(added []string) error {
	defaults := []string{
		"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
		"SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
	}
	for _, name := range added {
		if !slices.Contains(defaults, strings.TrimPrefix(strings.ToUpper(name), "CAP_")) {
			return u.deny("set %q in %sCapabilityAdd (--cap-add): add only Docker's default capabilities", name, containerPath)
		}
	}
	return nil
}

// checkPriority refuses settings that put a container ahead of the node's own processes. The ulimit memlock is
// allowed: locked memory counts towards the container's limit, and databases commonly ask for it.
func (u *User) checkPriority(c *swarmv1.ContainerSpec) error {
	if c.GetOomScoreAdj() < 0 {
		return u.deny("set a negative %sOomScoreAdj (--oom-score-adj): use 0 or more", containerPath)
	}
	harmless := []string{
		"as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nofile", "nproc", "rss", "rttime",
		"sigpending", "stack",
	}
	for _, limit := range c.GetUlimits() {
		if !slices.Contains(harmless, limit.GetName()) {
			return u.deny("set %q in %sUlimits (--ulimit): leave it out, or ask an admin",
				limit.GetName(), containerPath)
		}
	}
	return nil
}

// plainLogTag matches tags that only insert fields. The engine runs a tag as a template, without a limit.
var plainLogTag = regexp.MustCompile(`^([^{]|\{\{ *\.[A-Za-z]+ *\}\})*$`)

func (u *User) checkLogDriver(d *swarmv1.Driver) error {
	if !slices.Contains([]string{"", "json-file", "local", "none"}, d.GetName()) {
		return u.deny("set TaskTemplate.LogDriver (--log-driver) to %q: use json-file, local or none, or leave it out",
			d.GetName())
	}
	harmless := []string{
		"compress", "env", "env-regex", "labels", "labels-regex", "max-buffer-size", "max-file", "max-size",
		"mode", "tag",
	}
	for _, name := range slices.Sorted(maps.Keys(d.GetOptions())) {
		if !slices.Contains(harmless, name) {
			return u.deny("set %q in TaskTemplate.LogDriver.Options (--log-opt): use only %s",
				name, strings.Join(harmless, ", "))
		}
	}
	if !plainLogTag.MatchString(d.GetOptions()["tag"]) {
		return u.deny("set this tag in TaskTemplate.LogDriver.Options (--log-opt): use only fields such as {{.Name}}")
	}
	return nil
}

func (u *User) checkAttachments(all []*swarmv1.NetworkAttachmentConfig, known map[string]*swarmv1.NetworkSpec) error {
	for _, attachment := range all {
		if !u.mayJoin(known[attachment.GetTarget()]) {
			return u.deny("join %q in TaskTemplate.Networks (--network): use an overlay network of its stacks, "+
				"or one that an admin has granted with `skep user add --network`", attachment.GetTarget())
		}
	}
	return nil
}

func (u *User) mayJoin(spec *swarmv1.NetworkSpec) bool {
	a := spec.GetAnnotations()
	isNodes := isBuiltinNetwork(a.GetName()) || spec.GetIngress() || spec.GetDriverConfig().GetName() == "host"
	if spec == nil || isNodes {
		return false
	}
	return slices.Contains(u.Networks, a.GetName()) || u.owns(a.GetLabels()) && swarmv1.SpansNodes(spec)
}

// isBuiltinNetwork reports whether a name is that of a network that no grant can include.
func isBuiltinNetwork(name string) bool {
	return slices.Contains([]string{"host", "bridge", "ingress", "docker_gwbridge"}, strings.ToLower(name))
}

func (u *User) checkReferences(c *swarmv1.ContainerSpec, facts Facts) error {
	const format = "use %q in " + containerPath + "%s: its stacks have no %s with the ID %q"
	for _, r := range c.GetSecrets() {
		if !u.owns(facts.Secrets[r.GetSecretId()]) {
			return u.deny(format, r.GetSecretName(), "Secrets (--secret)", "secret", r.GetSecretId())
		}
	}
	for _, r := range c.GetConfigs() {
		if !u.owns(facts.Configs[r.GetConfigId()]) {
			return u.deny(format, r.GetConfigName(), "Configs (--config)", "config", r.GetConfigId())
		}
	}
	return nil
}

func (u *User) checkPorts(spec *swarmv1.ServiceSpec) error {
	const advice = "an admin grants ports with `skep user add --ports`"
	for _, p := range spec.GetEndpoint().GetPorts() {
		port := p.GetPublishedPort()
		if port != 0 && !u.hasPorts(port, port) {
			return u.deny("publish the port %d in EndpointSpec.Ports (--publish): it has %s; %s",
				port, u.ports(), advice)
		}
		drawn := PortRange{30000, 32767} // by the allocator
		if p.GetPublishMode() != swarmv1.PortConfig_INGRESS {
			drawn = PortRange{32768, 60999} // by the engine, from the default range of Linux
		}
		if port == 0 && !u.hasPorts(uint32(drawn.First), uint32(drawn.Last)) {
			return u.deny("publish any port of %s in EndpointSpec.Ports (--publish): name the published port; "+
				"it has %s; %s", drawn, u.ports(), advice)
		}
	}
	bindings, err := skeplabel.PublishOf(spec.GetAnnotations())
	if err != nil {
		return u.deny("set an invalid %v", err)
	}
	for _, b := range bindings {
		if port := uint32(b.Addr.Port()); !u.hasPorts(port, port) {
			return u.deny("publish the port %d in the label %s: it has %s; %s",
				port, skeplabel.Publish, u.ports(), advice)
		}
	}
	return nil
}

// checkAfter resolves names as package startorder does. A name without a service is allowed, because the services of
// a stack are created in any order.
func (u *User) checkAfter(a *swarmv1.Annotations, services map[string]map[string]string) error {
	names := skeplabel.AfterOf(a)
	if len(names) == 0 {
		return nil
	}
	isOwn := make(map[string]bool, len(services))
	for name, labels := range services {
		isOwn[strings.ToLower(name)] = u.owns(labels) // the store ignores the case of names
	}
	for _, name := range names {
		own, found := isOwn[strings.ToLower(a.GetLabels()[swarmv1.LabelStack]+"_"+name)]
		if !found {
			own, found = isOwn[strings.ToLower(name)]
		}
		if found && !own {
			return u.deny("wait for %q in the label %s: its stacks have no such service", name, skeplabel.After)
		}
	}
	return nil
}
