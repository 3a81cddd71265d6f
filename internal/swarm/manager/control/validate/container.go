package validate

import (
	"cmp"
	"path"
	"slices"

	"github.com/distribution/reference"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/swarm/model/tmpfs"
)

func container(spec *swarmv1.ContainerSpec) error {
	return cmp.Or(
		image(spec.GetImage()),
		mounts(spec.GetMounts()),
		health(spec.GetHealthcheck()),
		notNegative("ContainerSpec: stop-grace-period", spec.GetStopGracePeriod()),
		secrets(spec.GetSecrets()),
		configs(spec.GetConfigs()),
		credentialSpec(spec),
	)
}

func image(name string) error {
	if name == "" {
		return invalid("ContainerSpec: image reference must be provided")
	}
	if _, err := reference.ParseAnyReference(name); err != nil {
		return invalid("ContainerSpec: %q is not a valid repository/tag", name)
	}
	return nil
}

// mounts does not check what only the node knows, such as whether a path exists.
func mounts(all []*swarmv1.Mount) error {
	taken := make(map[string]bool)
	for _, m := range all {
		target := m.GetTarget()
		if target == "" {
			return invalid("ContainerSpec: mount target must be provided")
		}
		if taken[path.Clean(target)] {
			return invalid("ContainerSpec: duplicate mount point: %s", target)
		}
		taken[path.Clean(target)] = true
		if m.GetType() == swarmv1.Mount_BIND && m.GetSource() == "" {
			return invalid("ContainerSpec: bind mount at %s: source must be provided", target)
		}
		if m.GetType() == swarmv1.Mount_TMPFS && m.GetSource() != "" {
			return invalid("ContainerSpec: tmpfs mount at %s: it cannot have a source", target)
		}
		if err := tmpfsOwner(m); err != nil {
			return invalid("ContainerSpec: tmpfs mount at %s: %v", target, err)
		}
	}
	return nil
}

// tmpfsOwner checks uid and gid. The node checks the other options, which stored specs may have with any value.
func tmpfsOwner(m *swarmv1.Mount) error {
	options, _ := tmpfs.Parse(m.GetTmpfsOptions().GetOptions())
	for _, option := range options {
		if err := option.Check(); err != nil && option.SetsOwner() {
			return err
		}
	}
	return nil
}

// ClusterMounts refuses mounts of cluster volumes that the old spec, which may be nil, does not have.
func ClusterMounts(old, spec *swarmv1.ServiceSpec) error {
	for _, m := range spec.GetTask().GetContainer().GetMounts() {
		same := func(o *swarmv1.Mount) bool { return o.GetType() == m.GetType() && o.GetSource() == m.GetSource() }
		if m.GetType() == swarmv1.Mount_CLUSTER && !slices.ContainsFunc(old.GetTask().GetContainer().GetMounts(), same) {
			return invalid("mount at %s: %s", m.GetTarget(), volumespec.NoClusterVolumes)
		}
	}
	return nil
}

func health(h *swarmv1.HealthConfig) error {
	if h.GetRetries() < 0 {
		return invalid("ContainerSpec: Retries in HealthConfig cannot be negative")
	}
	return cmp.Or(
		atLeastMilli("ContainerSpec: Interval in HealthConfig", h.GetInterval()),
		atLeastMilli("ContainerSpec: Timeout in HealthConfig", h.GetTimeout()),
		atLeastMilli("ContainerSpec: StartPeriod in HealthConfig", h.GetStartPeriod()),
		atLeastMilli("ContainerSpec: StartInterval in HealthConfig", h.GetStartInterval()))
}

// targets collects the target files of a container's secrets or configs.
type targets struct {
	kind  string
	names map[string]string // names by target
}

func (t *targets) reference(id, name string) error {
	if id == "" || name == "" {
		return invalid("malformed %s reference: it must have the ID and the name of a %s, and has %q and %q", t.kind, t.kind, id, name)
	}
	return nil
}

func (t *targets) add(name string, file *swarmv1.FileTarget) error {
	target := file.GetName()
	if target == "" {
		return invalid("malformed file %s reference, invalid target file name provided: '%s' must have a file that containers see", t.kind, name)
	}
	if other, ok := t.names[target]; ok {
		return invalid("%s references '%s' and '%s' have a conflicting target: '%s'", t.kind, other, name, target)
	}
	t.names[target] = name
	return nil
}

func secrets(all []*swarmv1.SecretReference) error {
	files := targets{"secret", make(map[string]string)}
	for _, r := range all {
		if err := cmp.Or(files.reference(r.GetSecretId(), r.GetSecretName()), files.add(r.GetSecretName(), r.GetFile())); err != nil {
			return err
		}
	}
	return nil
}

func configs(all []*swarmv1.ConfigReference) error {
	files := targets{"config", make(map[string]string)}
	for _, r := range all {
		if err := files.reference(r.GetConfigId(), r.GetConfigName()); err != nil {
			return err
		}
		if r.GetRuntime() != nil {
			continue // no file: the engine reads it directly
		}
		if err := files.add(r.GetConfigName(), r.GetFile()); err != nil {
			return err
		}
	}
	return nil
}

// credentialSpec checks that the config with the credential spec is among those for the engine.
func credentialSpec(spec *swarmv1.ContainerSpec) error {
	id := spec.GetPrivileges().GetCredentialSpec().GetConfig()
	if id == "" {
		return nil
	}
	for _, r := range spec.GetConfigs() {
		if r.GetConfigId() == id && r.GetRuntime() != nil {
			return nil
		}
	}
	return invalid("CredentialSpec references config '%s', but that config isn't in config references with RuntimeTarget", id)
}
