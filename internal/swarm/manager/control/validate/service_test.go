package validate_test

import (
	"cmp"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
)

func web(change func(*swarmv1.ServiceSpec)) error {
	spec := &swarmv1.ServiceSpec{
		Annotations: called("web"),
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "busybox"}}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
	}
	change(spec)
	return cmp.Or(validate.Service(spec), validate.ServiceLabels(nil, spec))
}

func inContainer(change func(*swarmv1.ContainerSpec)) error {
	return web(func(s *swarmv1.ServiceSpec) { change(s.GetTask().GetContainer()) })
}

func TestService(t *testing.T) {
	labels := func(key, value string) error {
		return web(func(s *swarmv1.ServiceSpec) { s.Annotations.Labels = map[string]string{key: value} })
	}
	check(t, []rule{
		{name: "name, image and mode are enough", err: web(func(*swarmv1.ServiceSpec) {})},
		{name: "a spec is needed", err: validate.Service(nil), want: "a spec must be provided"},
		{name: "a name is needed", err: validate.Service(&swarmv1.ServiceSpec{}), want: "name must be provided"},
		{name: "a task is needed", err: web(func(s *swarmv1.ServiceSpec) { s.Task = nil }), want: "TaskSpec: missing runtime"},
		{name: "a spec may be large", err: inContainer(func(c *swarmv1.ContainerSpec) { c.Env = []string{strings.Repeat("x", 500<<10)} })},
		{name: "but two versions of it must fit into a transaction", err: inContainer(func(c *swarmv1.ContainerSpec) { c.Env = []string{strings.Repeat("x", 512<<10)} }),
			want: "the spec of a service can have at most 512 KiB, but this one has 512: put files into configs"},
		{name: "a strategy is one of two", err: labels("skep.strategy", "binpack")},
		{name: "options of docker run", err: labels("skep.run", "--pid host")},
		{name: "an option that contradicts the service", err: labels("skep.run", "--memory-swap 1g"), want: "label skep.run: --memory-swap needs a memory limit: docker service create --limit-memory"},
		{name: "other strategies are refused", err: labels("skep.strategy", "random"), want: `label skep.strategy: want spread or binpack, not "random"`},
		{name: "unknown choices are refused", err: web(func(s *swarmv1.ServiceSpec) { s.Update = &swarmv1.UpdateConfig{Order: 7} }), want: "order of UpdateConfig: there is no choice 7"},
		{name: "also within lists", err: inContainer(func(c *swarmv1.ContainerSpec) { c.Mounts = []*swarmv1.Mount{{Target: "/a", Type: 9}} }), want: "type of Mount: there is no choice 9"},
		{name: "durations are durations", err: inContainer(func(c *swarmv1.ContainerSpec) { c.StopGracePeriod = &durationpb.Duration{Nanos: math.MaxInt32} }),
			want: "stop_grace_period: " + (&durationpb.Duration{Nanos: math.MaxInt32}).CheckValid().Error()},
	})
}

func TestService_mode(t *testing.T) {
	replicas := func(n uint64) error {
		return web(func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = n })
	}
	job := func(change func(*swarmv1.ServiceSpec, *swarmv1.ReplicatedJob)) error {
		return web(func(s *swarmv1.ServiceSpec) {
			j := &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}
			s.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: j}
			change(s, j)
		})
	}
	check(t, []rule{
		{name: "no replicas are fine", err: replicas(0)},
		{name: "a million replicas are fine", err: replicas(1_000_000)},
		{name: "a slip of the finger is refused", err: replicas(1_000_001), want: "Number of replicas must be at most 1000000"},
		{name: "-1 replicas are refused", err: replicas(math.MaxUint64), want: "Number of replicas must be non-negative"},
		{name: "a mode is needed", err: web(func(s *swarmv1.ServiceSpec) { s.Mode = nil }),
			want: "Unrecognized service mode: it can be replicated, global, replicated job or global job"},
		{name: "a job is fine", err: job(func(*swarmv1.ServiceSpec, *swarmv1.ReplicatedJob) {})},
		{name: "-1 completions are refused", err: job(func(_ *swarmv1.ServiceSpec, j *swarmv1.ReplicatedJob) { j.TotalCompletions = math.MaxUint64 }),
			want: "Number of completions must be non-negative"},
		{name: "jobs are not updated", err: job(func(s *swarmv1.ServiceSpec, _ *swarmv1.ReplicatedJob) { s.Update = &swarmv1.UpdateConfig{} }),
			want: "Jobs may not have an update config"},
		{name: "jobs are not rolled back", err: job(func(s *swarmv1.ServiceSpec, _ *swarmv1.ReplicatedJob) { s.Rollback = &swarmv1.UpdateConfig{} }),
			want: "Jobs may not have a rollback config"},
	})
}

func TestService_changesOfTasks(t *testing.T) {
	for what, set := range map[string]func(*swarmv1.ServiceSpec, *swarmv1.UpdateConfig){
		"update":   func(s *swarmv1.ServiceSpec, c *swarmv1.UpdateConfig) { s.Update = c },
		"rollback": func(s *swarmv1.ServiceSpec, c *swarmv1.UpdateConfig) { s.Rollback = c },
	} {
		by := func(c *swarmv1.UpdateConfig) error { return web(func(s *swarmv1.ServiceSpec) { set(s, c) }) }
		ratio := "TaskSpec: " + what + "-maxfailureratio cannot be less than 0 or bigger than 1"
		check(t, []rule{
			{name: what + ": all of them may fail", err: by(&swarmv1.UpdateConfig{MaxFailureRatio: 1})},
			{name: what + ": more than all cannot fail", err: by(&swarmv1.UpdateConfig{MaxFailureRatio: 1.1}), want: ratio},
			{name: what + ": a ratio is a number", err: by(&swarmv1.UpdateConfig{MaxFailureRatio: float32(math.NaN())}), want: ratio},
			{name: what + ": time does not run backwards", err: by(&swarmv1.UpdateConfig{Delay: durationpb.New(-1)}), want: "TaskSpec: " + what + "-delay cannot be negative"},
			{name: what + ": nor while it is watched", err: by(&swarmv1.UpdateConfig{Monitor: durationpb.New(-1)}), want: "TaskSpec: " + what + "-monitor cannot be negative"},
		})
	}
	restart := func(r *swarmv1.RestartPolicy) error {
		return web(func(s *swarmv1.ServiceSpec) { s.Task.Restart = r })
	}
	check(t, []rule{
		{name: "a restart waits", err: restart(&swarmv1.RestartPolicy{Delay: durationpb.New(-1)}), want: "TaskSpec: restart-delay cannot be negative"},
		{name: "a window has a length", err: restart(&swarmv1.RestartPolicy{Window: durationpb.New(-1)}), want: "TaskSpec: restart-window cannot be negative"},
	})
}

func TestService_ports(t *testing.T) {
	publish := func(mode swarmv1.EndpointSpec_ResolutionMode, ports ...*swarmv1.PortConfig) error {
		return web(func(s *swarmv1.ServiceSpec) { s.Endpoint = &swarmv1.EndpointSpec{Mode: mode, Ports: ports} })
	}
	const vip, dnsrr, udp, host = swarmv1.EndpointSpec_VIP, swarmv1.EndpointSpec_DNSRR, swarmv1.PortConfig_UDP, swarmv1.PortConfig_HOST
	check(t, []rule{
		{name: "a port for each protocol is fine", err: publish(vip, &swarmv1.PortConfig{TargetPort: 53, PublishedPort: 53}, &swarmv1.PortConfig{TargetPort: 53, PublishedPort: 53, Protocol: udp})},
		{name: "any number of ports can be chosen freely", err: publish(vip, &swarmv1.PortConfig{TargetPort: 1}, &swarmv1.PortConfig{TargetPort: 2})},
		{name: "a port is published once", err: publish(vip, &swarmv1.PortConfig{TargetPort: 1, PublishedPort: 80}, &swarmv1.PortConfig{TargetPort: 2, PublishedPort: 80, PublishMode: host}),
			want: "EndpointSpec: duplicate published ports provided"},
		{name: "without an address there is no ingress", err: publish(dnsrr, &swarmv1.PortConfig{TargetPort: 80}),
			want: "EndpointSpec: port published with ingress mode can't be used with dnsrr mode"},
		{name: "but there are hosts", err: publish(dnsrr, &swarmv1.PortConfig{TargetPort: 80, PublishMode: host})},
		{name: "a port has 16 bits", err: publish(vip, &swarmv1.PortConfig{TargetPort: 80, PublishedPort: 65536}),
			want: "EndpointSpec: ports must be between 1 and 65535, but 80 is to be published as 65536"},
		{name: "something listens", err: publish(vip, &swarmv1.PortConfig{PublishedPort: 80}),
			want: "EndpointSpec: ports must be between 1 and 65535, but 0 is to be published as 80"},
	})
}

func TestService_resources(t *testing.T) {
	reserve := func(r *swarmv1.Resources) error {
		return web(func(s *swarmv1.ServiceSpec) { s.Task.Resources = &swarmv1.ResourceRequirements{Reservations: r} })
	}
	limit := func(r *swarmv1.Resources) error {
		return web(func(s *swarmv1.ServiceSpec) { s.Task.Resources = &swarmv1.ResourceRequirements{Limits: r} })
	}
	gpus := func(n int64) *swarmv1.GenericResource {
		return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: "gpu", Value: n}}}
	}
	gpu := func(name string) *swarmv1.GenericResource {
		return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: "gpu", Value: name}}}
	}
	check(t, []rule{
		{name: "a thousandth of a CPU is fine", err: limit(&swarmv1.Resources{NanoCpus: 1e6, MemoryBytes: 4 << 20})},
		{name: "less is refused", err: limit(&swarmv1.Resources{NanoCpus: 1e5}), want: "invalid cpu value 0.0001: Must be at least 0.001"},
		{name: "less than nothing is refused", err: reserve(&swarmv1.Resources{NanoCpus: -1e9}), want: "invalid cpu value -1: Must be at least 0.001"},
		{name: "a little memory is refused", err: reserve(&swarmv1.Resources{MemoryBytes: 1000}), want: "invalid memory value 1000: Must be at least 4MiB"},
		{name: "two GPUs are fine", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpus(2)}})},
		{name: "no GPU is refused", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpus(0)}}), want: "invalid generic resource gpu=0: Must be at least 1"},
		{name: "GPUs are counted once", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpus(1), gpus(1)}}), want: "invalid generic resource gpu: it is reserved twice"},
		{name: "a kind is needed", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{{}}}), want: "invalid generic resource: its kind must be provided"},
		{name: "GPUs may be chosen by name", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpu("a"), gpu("b")}})},
		{name: "a name is needed", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpu("")}}), want: "invalid generic resource gpu: its name must be provided"},
		{name: "a GPU is chosen once", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpu("a"), gpu("a")}}), want: "invalid generic resource gpu: it is reserved twice"},
		{name: "one GPU by name and another one", err: reserve(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpu("a"), gpus(1)}}), want: "invalid generic resource gpu: reserve it either by name or by number"},
		{name: "GPUs have no limit", err: limit(&swarmv1.Resources{Generic: []*swarmv1.GenericResource{gpus(2)}}), want: "generic resources can be reserved, but not limited"},
	})
}

func TestService_runtime(t *testing.T) {
	generic := func(kind, typeURL, payload string) error {
		return web(func(s *swarmv1.ServiceSpec) {
			s.Task.Runtime = &swarmv1.TaskSpec_Generic{Generic: &swarmv1.GenericRuntimeSpec{Kind: kind, Payload: &anypb.Any{TypeUrl: typeURL, Value: []byte(payload)}}}
		})
	}
	check(t, []rule{
		{name: "a plugin is fine", err: generic("plugin", "types.docker.com/Plugin", "x")},
		{name: "a name is longer", err: generic("vm", "t", "x"), want: `Generic runtime: Invalid name "vm": it must have at least 3 characters`},
		{name: "a container is no generic runtime", err: generic("container", "t", "x"), want: "Generic runtime: \"container\" is a reserved name"},
		{name: "a payload has a type", err: generic("plugin", "", "x"), want: "Generic runtime is missing payload type"},
		{name: "a payload is needed", err: generic("plugin", "t", ""), want: "Generic runtime has an empty payload"},
		{name: "attachments are for other containers", err: web(func(s *swarmv1.ServiceSpec) { s.Task.Runtime = &swarmv1.TaskSpec_Attachment{} }), code: codes.Unimplemented,
			want: "RuntimeSpec: unimplemented runtime in service spec: use docker run --network to attach a container to a network"},
	})
}

func TestService_container(t *testing.T) {
	image := func(name string) error {
		return inContainer(func(c *swarmv1.ContainerSpec) { c.Image = name })
	}
	mounts := func(all ...*swarmv1.Mount) error {
		return inContainer(func(c *swarmv1.ContainerSpec) { c.Mounts = all })
	}
	health := func(h *swarmv1.HealthConfig) error {
		return inContainer(func(c *swarmv1.ContainerSpec) { c.Healthcheck = h })
	}
	const digest = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	const tmpfs = swarmv1.Mount_TMPFS
	check(t, []rule{
		{name: "an image is needed", err: image(""), want: "ContainerSpec: image reference must be provided"},
		{name: "registry, port, tag and digest are fine", err: image("host:5000/a/b:c@" + digest)},
		{name: "an image's ID is fine", err: image(digest[7:])},
		{name: "capitals are refused", err: image("BusyBox"), want: `ContainerSpec: "BusyBox" is not a valid repository/tag`},
		{name: "a target has one mount", err: mounts(&swarmv1.Mount{Type: tmpfs, Target: "/x"}, &swarmv1.Mount{Type: tmpfs, Target: "/x/"}), want: "ContainerSpec: duplicate mount point: /x/"},
		{name: "a mount has a target", err: mounts(&swarmv1.Mount{}), want: "ContainerSpec: mount target must be provided"},
		{name: "a bind mount has a source", err: mounts(&swarmv1.Mount{Target: "/x"}), want: "ContainerSpec: bind mount at /x: source must be provided"},
		{name: "a tmpfs has none", err: mounts(&swarmv1.Mount{Type: tmpfs, Source: "a", Target: "/x"}), want: "ContainerSpec: tmpfs mount at /x: it cannot have a source"},
		{
			name: "the owner of a tmpfs is a number",
			err:  mounts(&swarmv1.Mount{Type: tmpfs, Target: "/x", TmpfsOptions: &swarmv1.Mount_TmpfsOptions{Options: `[["uid","app"]]`}}),
			want: `ContainerSpec: tmpfs mount at /x: the tmpfs option "uid=app" is invalid: use a number without leading zeros, such as uid=1000`,
		},
		{name: "0 is the default", err: health(&swarmv1.HealthConfig{Interval: durationpb.New(0), Timeout: durationpb.New(time.Millisecond)})},
		{name: "an interval has a length", err: health(&swarmv1.HealthConfig{Interval: durationpb.New(1)}), want: "ContainerSpec: Interval in HealthConfig cannot be less than 1ms"},
		{name: "a timeout has a length", err: health(&swarmv1.HealthConfig{Timeout: durationpb.New(-1)}), want: "ContainerSpec: Timeout in HealthConfig cannot be less than 1ms"},
		{name: "a start has a length", err: health(&swarmv1.HealthConfig{StartPeriod: durationpb.New(1)}), want: "ContainerSpec: StartPeriod in HealthConfig cannot be less than 1ms"},
		{name: "so has its interval", err: health(&swarmv1.HealthConfig{StartInterval: durationpb.New(1)}), want: "ContainerSpec: StartInterval in HealthConfig cannot be less than 1ms"},
		{name: "retries are counted", err: health(&swarmv1.HealthConfig{Retries: -1}), want: "ContainerSpec: Retries in HealthConfig cannot be negative"},
		{name: "grace has a length", err: inContainer(func(c *swarmv1.ContainerSpec) { c.StopGracePeriod = durationpb.New(-1) }), want: "ContainerSpec: stop-grace-period cannot be negative"},
	})
}

func TestService_secretsAndConfigs(t *testing.T) {
	secret := func(name, target string) *swarmv1.SecretReference {
		return &swarmv1.SecretReference{SecretId: "id", SecretName: name, Target: &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: target}}}
	}
	secrets := func(all ...*swarmv1.SecretReference) error {
		return inContainer(func(c *swarmv1.ContainerSpec) { c.Secrets = all })
	}
	config := func(name, target string) *swarmv1.ConfigReference {
		return &swarmv1.ConfigReference{ConfigId: name, ConfigName: name, Target: &swarmv1.ConfigReference_File{File: &swarmv1.FileTarget{Name: target}}}
	}
	forEngine := &swarmv1.ConfigReference{ConfigId: "cred", ConfigName: "cred", Target: &swarmv1.ConfigReference_Runtime{Runtime: &swarmv1.RuntimeTarget{}}}
	configs := func(all ...*swarmv1.ConfigReference) error {
		return inContainer(func(c *swarmv1.ContainerSpec) { c.Configs = all })
	}
	credentials := func(all ...*swarmv1.ConfigReference) error {
		return inContainer(func(c *swarmv1.ContainerSpec) {
			c.Configs = all
			c.Privileges = &swarmv1.Privileges{CredentialSpec: &swarmv1.Privileges_CredentialSpec{Source: &swarmv1.Privileges_CredentialSpec_Config{Config: "cred"}}}
		})
	}
	check(t, []rule{
		{name: "a file for each secret is fine", err: secrets(secret("a", "1"), secret("b", "2"))},
		{name: "a file has one secret", err: secrets(secret("a", "t"), secret("b", "t")), want: "secret references 'a' and 'b' have a conflicting target: 't'"},
		{name: "a secret has a file", err: secrets(&swarmv1.SecretReference{SecretId: "id", SecretName: "a"}), want: "malformed file secret reference, invalid target file name provided: 'a' must have a file that containers see"},
		{name: "a secret has a name", err: secrets(secret("", "t")), want: `malformed secret reference: it must have the ID and the name of a secret, and has "id" and ""`},
		{name: "a file has one config", err: configs(config("a", "t"), config("b", "t")), want: "config references 'a' and 'b' have a conflicting target: 't'"},
		{name: "a config has an ID", err: configs(&swarmv1.ConfigReference{}), want: `malformed config reference: it must have the ID and the name of a config, and has "" and ""`},
		{name: "the engine reads credentials", err: credentials(forEngine)},
		{name: "a file is of no use to it", err: credentials(config("cred", "t")),
			want: "CredentialSpec references config 'cred', but that config isn't in config references with RuntimeTarget"},
	})
}

func TestService_expressions(t *testing.T) {
	if err := web(func(s *swarmv1.ServiceSpec) {
		s.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.role=manager"}}
	}); err == nil {
		t.Error("a constraint with an invalid operator was accepted")
	}
	if err := inContainer(func(c *swarmv1.ContainerSpec) { c.Env = []string{"A={{.Task.Slo}}"} }); err == nil {
		t.Error("a template with an unknown field was accepted")
	}
	if err := inContainer(func(c *swarmv1.ContainerSpec) { c.Env = []string{"A={{.Task.Slot}}"} }); err != nil {
		t.Error(err)
	}
}

func TestServiceUpdate(t *testing.T) {
	spec := func(name string, global bool) *swarmv1.ServiceSpec {
		s := &swarmv1.ServiceSpec{Annotations: called(name), Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "x"}}},
			Mode: &swarmv1.ServiceSpec_Replicated{}}
		if global {
			s.Mode = &swarmv1.ServiceSpec_Global{}
		}
		return s
	}
	old := spec("web", false)
	check(t, []rule{
		{name: "the same is fine", err: validate.ServiceUpdate(old, old)},
		{name: "a name stays", err: validate.ServiceUpdate(old, spec("api", false)), code: codes.Unimplemented, want: "renaming services is not supported"},
		{name: "a mode stays", err: validate.ServiceUpdate(old, spec("web", true)), code: codes.Unimplemented, want: "service mode change is not allowed"},
	})
}
