package convert

import (
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/testing/longtest"
)

// maybe generates a value or nil.
func maybe[T any](g *rapid.Generator[T]) *rapid.Generator[*T] { return rapid.Ptr(g, true) }

func some[T any](g *rapid.Generator[T]) *rapid.Generator[[]T] { return rapid.SliceOfN(g, 0, 3) }

func oneOf[T any](all ...T) *rapid.Generator[T] { return rapid.SampledFrom(all) }

// durations are those that the API can represent; numbers are those that all fields can
// hold.
var (
	durations = rapid.Map(rapid.Int64Range(0, 1e15), func(n int64) time.Duration { return time.Duration(n) })
	numbers   = rapid.Int64Range(0, 1<<40)
	counts    = rapid.Uint64Range(0, 1<<40)
	texts     = some(words)
	modes     = rapid.Map(rapid.Uint32Range(0, 0o7777), func(m uint32) os.FileMode { return os.FileMode(m) })
)

var drivers = rapid.Custom(func(t *rapid.T) api.Driver {
	return api.Driver{Name: words.Draw(t, "name"), Options: labels.Draw(t, "options")}
})

var updateConfigs = rapid.Custom(func(t *rapid.T) api.UpdateConfig {
	return api.UpdateConfig{
		Parallelism: counts.Draw(t, "parallelism"), Delay: durations.Draw(t, "delay"), Monitor: durations.Draw(t, "monitor"),
		FailureAction:   oneOf(api.UpdateFailureActionPause, api.UpdateFailureActionContinue, api.UpdateFailureActionRollback).Draw(t, "action"),
		MaxFailureRatio: rapid.Float32Range(0, 1).Draw(t, "ratio"), Order: oneOf(api.UpdateOrderStopFirst, api.UpdateOrderStartFirst).Draw(t, "order"),
	}
})

var restartPolicies = rapid.Custom(func(t *rapid.T) api.RestartPolicy {
	attempts := counts.Draw(t, "attempts")
	return api.RestartPolicy{
		Condition: oneOf(api.RestartPolicyConditionNone, api.RestartPolicyConditionOnFailure, api.RestartPolicyConditionAny).Draw(t, "condition"),
		Delay:     maybe(durations).Draw(t, "delay"), Window: maybe(durations).Draw(t, "window"), MaxAttempts: &attempts,
	}
})

var endpointSpecs = rapid.Custom(func(t *rapid.T) api.EndpointSpec {
	return api.EndpointSpec{Mode: oneOf(api.ResolutionModeVIP, api.ResolutionModeDNSRR).Draw(t, "mode"), Ports: some(rapid.Custom(func(t *rapid.T) api.PortConfig {
		return api.PortConfig{
			Name: words.Draw(t, "name"), Protocol: oneOf(network.TCP, network.UDP, network.SCTP).Draw(t, "protocol"),
			TargetPort: rapid.Uint32().Draw(t, "target"), PublishedPort: rapid.Uint32().Draw(t, "published"),
			PublishMode: oneOf(api.PortConfigPublishModeIngress, api.PortConfigPublishModeHost).Draw(t, "publish"),
		}
	})).Draw(t, "ports")}
})

var placements = rapid.Custom(func(t *rapid.T) api.Placement {
	return api.Placement{
		Constraints: texts.Draw(t, "constraints"), MaxReplicas: counts.Draw(t, "max"),
		Preferences: some(rapid.Map(words, func(over string) api.PlacementPreference {
			return api.PlacementPreference{Spread: &api.SpreadOver{SpreadDescriptor: over}}
		})).Draw(t, "preferences"),
		Platforms: some(rapid.Map(words, func(s string) api.Platform { return api.Platform{Architecture: s, OS: "linux"} })).Draw(t, "platforms"),
	}
})

var requirements = rapid.Custom(func(t *rapid.T) api.ResourceRequirements {
	out := api.ResourceRequirements{
		Limits: maybe(rapid.Custom(func(t *rapid.T) api.Limit {
			return api.Limit{NanoCPUs: numbers.Draw(t, "cpus"), MemoryBytes: numbers.Draw(t, "memory"), Pids: numbers.Draw(t, "pids")}
		})).Draw(t, "limits"),
		Reservations: maybe(rapid.Custom(func(t *rapid.T) api.Resources {
			return api.Resources{NanoCPUs: numbers.Draw(t, "cpus"), MemoryBytes: numbers.Draw(t, "memory"), GenericResources: some(rapid.Custom(func(t *rapid.T) api.GenericResource {
				if rapid.Bool().Draw(t, "named") {
					return api.GenericResource{NamedResourceSpec: &api.NamedGenericResource{Kind: words.Draw(t, "kind"), Value: words.Draw(t, "value")}}
				}
				return api.GenericResource{DiscreteResourceSpec: &api.DiscreteGenericResource{Kind: words.Draw(t, "kind"), Value: numbers.Draw(t, "value")}}
			})).Draw(t, "generic")}
		})).Draw(t, "reservations"),
		MemorySwappiness: maybe(rapid.Int64Range(-1, 100)).Draw(t, "swappiness"),
	}
	if out.Limits != nil && out.Limits.MemoryBytes > 0 {
		out.SwapBytes = maybe(rapid.Int64Range(-1, 1e12)).Draw(t, "swap")
	}
	return out
})

var mounts = rapid.Custom(func(t *rapid.T) mount.Mount {
	out := mount.Mount{
		Type:   oneOf(mount.TypeBind, mount.TypeVolume, mount.TypeTmpfs, mount.TypeNamedPipe, mount.TypeCluster).Draw(t, "type"),
		Source: words.Draw(t, "source"), Target: words.Draw(t, "target"), ReadOnly: rapid.Bool().Draw(t, "readonly"),
		Consistency: oneOf("", mount.ConsistencyFull, mount.ConsistencyCached, mount.ConsistencyDelegated).Draw(t, "consistency"),
		BindOptions: maybe(rapid.Custom(func(t *rapid.T) mount.BindOptions {
			return mount.BindOptions{
				Propagation: oneOf(mount.Propagations...).Draw(t, "propagation"), NonRecursive: rapid.Bool().Draw(t, "nonrecursive"),
				CreateMountpoint: rapid.Bool().Draw(t, "create"), ReadOnlyNonRecursive: rapid.Bool().Draw(t, "ro"), ReadOnlyForceRecursive: rapid.Bool().Draw(t, "force"),
			}
		})).Draw(t, "bind"),
		VolumeOptions: maybe(rapid.Custom(func(t *rapid.T) mount.VolumeOptions {
			return mount.VolumeOptions{
				NoCopy: rapid.Bool().Draw(t, "nocopy"), Labels: labels.Draw(t, "labels"), Subpath: words.Draw(t, "subpath"),
				DriverConfig: maybe(rapid.Map(words, func(name string) mount.Driver { return mount.Driver{Name: name, Options: map[string]string{"a": name}} })).Draw(t, "driver"),
			}
		})).Draw(t, "volume"),
		TmpfsOptions: maybe(rapid.Custom(func(t *rapid.T) mount.TmpfsOptions {
			return mount.TmpfsOptions{SizeBytes: numbers.Draw(t, "size"), Mode: modes.Draw(t, "mode"), Options: some(rapid.SliceOfN(words, 1, 2)).Draw(t, "options")}
		})).Draw(t, "tmpfs"),
	}
	if out.Type == mount.TypeCluster {
		out.ClusterOptions = &mount.ClusterOptions{}
	}
	return out
})

var privileges = rapid.Custom(func(t *rapid.T) api.Privileges {
	return api.Privileges{
		CredentialSpec: oneOf(nil, &api.CredentialSpec{Config: "c"}, &api.CredentialSpec{File: "f"}, &api.CredentialSpec{Registry: "r"}).Draw(t, "credentials"),
		SELinuxContext: oneOf(nil, &api.SELinuxContext{Disable: true}, &api.SELinuxContext{User: "u", Role: "r", Type: "t", Level: "l"}).Draw(t, "selinux"),
		Seccomp: maybe(rapid.Custom(func(t *rapid.T) api.SeccompOpts {
			return api.SeccompOpts{
				Mode:    oneOf(api.SeccompModeDefault, api.SeccompModeUnconfined, api.SeccompModeCustom).Draw(t, "mode"),
				Profile: rapid.SliceOfN(rapid.Byte(), 0, 4).Draw(t, "profile"),
			}
		})).Draw(t, "seccomp"),
		AppArmor:        oneOf(nil, &api.AppArmorOpts{Mode: api.AppArmorModeDefault}, &api.AppArmorOpts{Mode: api.AppArmorModeDisabled}).Draw(t, "apparmor"),
		NoNewPrivileges: rapid.Bool().Draw(t, "nonew"),
	}
})

var healthchecks = rapid.Custom(func(t *rapid.T) container.HealthConfig {
	return container.HealthConfig{
		Test: texts.Draw(t, "test"), Interval: durations.Draw(t, "interval"), Timeout: durations.Draw(t, "timeout"),
		StartPeriod: durations.Draw(t, "period"), StartInterval: durations.Draw(t, "start"), Retries: int(rapid.Int32().Draw(t, "retries")),
	}
})

var containerSpecs = rapid.Custom(func(t *rapid.T) api.ContainerSpec {
	out := api.ContainerSpec{
		Image: words.Draw(t, "image"), Labels: labels.Draw(t, "labels"), Command: texts.Draw(t, "command"), Args: texts.Draw(t, "args"),
		Hostname: words.Draw(t, "hostname"), Env: texts.Draw(t, "env"), Dir: words.Draw(t, "dir"), User: words.Draw(t, "user"), Groups: texts.Draw(t, "groups"),
		Privileges: maybe(privileges).Draw(t, "privileges"), Init: maybe(rapid.Bool()).Draw(t, "init"), StopSignal: words.Draw(t, "signal"),
		TTY: rapid.Bool().Draw(t, "tty"), OpenStdin: rapid.Bool().Draw(t, "stdin"), ReadOnly: rapid.Bool().Draw(t, "readonly"),
		Mounts: some(mounts).Draw(t, "mounts"), StopGracePeriod: maybe(durations).Draw(t, "grace"), Healthcheck: maybe(healthchecks).Draw(t, "health"),
		Hosts: texts.Draw(t, "hosts"),
		DNSConfig: maybe(rapid.Custom(func(t *rapid.T) api.DNSConfig {
			return api.DNSConfig{Nameservers: oneOf(nil, []netip.Addr{netip.MustParseAddr("8.8.8.8"), netip.MustParseAddr("::1")}).Draw(t, "servers"), Search: texts.Draw(t, "search"), Options: texts.Draw(t, "options")}
		})).Draw(t, "dns"),
		Isolation: oneOf(container.IsolationDefault, container.IsolationProcess, container.IsolationHyperV).Draw(t, "isolation"),
		Sysctls:   labels.Draw(t, "sysctls"), CapabilityAdd: texts.Draw(t, "add"), CapabilityDrop: texts.Draw(t, "drop"), OomScoreAdj: rapid.Int64().Draw(t, "oom"),
		Ulimits: some(rapid.Custom(func(t *rapid.T) *container.Ulimit {
			return &container.Ulimit{Name: words.Draw(t, "name"), Soft: rapid.Int64().Draw(t, "soft"), Hard: rapid.Int64().Draw(t, "hard")}
		})).Draw(t, "ulimits"),
	}
	for range rapid.IntRange(0, 2).Draw(t, "files") {
		id, mode := words.Draw(t, "id"), modes.Draw(t, "mode")
		out.Secrets = append(out.Secrets, &api.SecretReference{SecretID: id, SecretName: "s" + id, File: &api.SecretReferenceFileTarget{Name: id, UID: "1", GID: "2", Mode: mode}})
		out.Configs = append(out.Configs, &api.ConfigReference{ConfigID: id, ConfigName: "c" + id, File: &api.ConfigReferenceFileTarget{Name: id, UID: "1", GID: "2", Mode: mode}},
			&api.ConfigReference{ConfigID: id, ConfigName: "c" + id, Runtime: &api.ConfigReferenceRuntimeTarget{}})
	}
	return out
})

var taskSpecs = rapid.Custom(func(t *rapid.T) api.TaskSpec {
	out := api.TaskSpec{
		Resources: maybe(requirements).Draw(t, "resources"), RestartPolicy: maybe(restartPolicies).Draw(t, "restart"), Placement: maybe(placements).Draw(t, "placement"),
		Networks: some(rapid.Custom(func(t *rapid.T) api.NetworkAttachmentConfig {
			return api.NetworkAttachmentConfig{Target: words.Draw(t, "target"), Aliases: texts.Draw(t, "aliases"), DriverOpts: labels.Draw(t, "options")}
		})).Draw(t, "networks"),
		LogDriver: maybe(drivers).Draw(t, "log"), ForceUpdate: rapid.Uint64().Draw(t, "force"),
	}
	if rapid.IntRange(0, 9).Draw(t, "runtime") > 0 {
		spec := containerSpecs.Draw(t, "container")
		out.Runtime, out.ContainerSpec = api.RuntimeContainer, &spec
		return out
	}
	if out.Resources != nil && out.Resources.Limits != nil {
		out.Resources.Limits.Pids = 0 // not supported for plugins
	}
	out.Runtime, out.PluginSpec = api.RuntimePlugin, &api.RuntimeSpec{
		Name: words.Draw(t, "name"), Remote: words.Draw(t, "remote"), Disabled: rapid.Bool().Draw(t, "disabled"), Env: texts.Draw(t, "env"),
		Privileges: some(rapid.Custom(func(t *rapid.T) *api.RuntimePrivilege {
			return &api.RuntimePrivilege{Name: words.Draw(t, "name"), Description: words.Draw(t, "description"), Value: texts.Draw(t, "value")}
		})).Draw(t, "privileges"),
	}
	return out
})

var serviceModes = rapid.Custom(func(t *rapid.T) api.ServiceMode {
	n, m := counts.Draw(t, "n"), counts.Draw(t, "m")
	return oneOf(
		api.ServiceMode{Replicated: &api.ReplicatedService{Replicas: &n}}, api.ServiceMode{Global: &api.GlobalService{}},
		api.ServiceMode{ReplicatedJob: &api.ReplicatedJob{MaxConcurrent: &n, TotalCompletions: &m}}, api.ServiceMode{GlobalJob: &api.GlobalJob{}},
	).Draw(t, "mode")
})

var serviceSpecs = rapid.Custom(func(t *rapid.T) api.ServiceSpec {
	return api.ServiceSpec{
		Annotations: api.Annotations{Name: words.Draw(t, "name"), Labels: labels.Draw(t, "labels")}, TaskTemplate: taskSpecs.Draw(t, "task"), Mode: serviceModes.Draw(t, "mode"),
		UpdateConfig: maybe(updateConfigs).Draw(t, "update"), RollbackConfig: maybe(updateConfigs).Draw(t, "rollback"), EndpointSpec: maybe(endpointSpecs).Draw(t, "endpoint"),
	}
})

func TestServiceSpec_roundTrips(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		sent := serviceSpecs.Draw(t, "spec")
		stored, err := StoredServiceSpec(sent, nil)
		if err != nil {
			t.Fatal(err)
		}
		shown := serviceSpecOf(stored)
		if diff := cmp.Diff(sent, shown, cmpopts.EquateEmpty(), cmpopts.EquateComparable(netip.Addr{})); diff != "" {
			t.Fatalf("the spec changed (-sent +returned):\n%s", diff)
		}
		// An update without changes must not change the stored spec, or all tasks would
		// be replaced.
		stored.Annotations.Indices = []*swarmv1.IndexEntry{{Key: "k", Val: "v"}}
		stored.Task.ResourceReferences = []*swarmv1.ResourceReference{{ResourceId: "r"}}
		again, err := StoredServiceSpec(overWire(t, shown), stored)
		if err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(stored, again) {
			t.Fatalf("the returned spec is stored differently (-first +second):\n%s", cmp.Diff(stored, again, sameObject))
		}
	})
}

func TestServiceSpec_refusesSwapWithoutALimit(t *testing.T) {
	swap := int64(1)
	_, err := StoredServiceSpec(api.ServiceSpec{TaskTemplate: api.TaskSpec{Resources: &api.ResourceRequirements{SwapBytes: &swap}}}, nil)
	if err == nil || err.Error() != "memory swap provided, but no memory-limit was set" {
		t.Errorf("got %v", err)
	}
}

// A service keeps the fields that old clients do not know, but fields that a client sets
// are applied.
func TestKeepNewer(t *testing.T) {
	spec := func(n int64) api.ServiceSpec {
		var options [][]string
		var swap *int64
		var abilities []string
		if n != 0 {
			options, swap, abilities = [][]string{{fmt.Sprint(n)}}, &n, []string{fmt.Sprint(n)}
		}
		return api.ServiceSpec{TaskTemplate: api.TaskSpec{
			Placement: &api.Placement{MaxReplicas: uint64(n)},
			Resources: &api.ResourceRequirements{Limits: &api.Limit{Pids: n}, SwapBytes: swap},
			ContainerSpec: &api.ContainerSpec{
				OomScoreAdj: n, CapabilityDrop: abilities, Privileges: &api.Privileges{NoNewPrivileges: n != 0},
				Healthcheck: &container.HealthConfig{StartInterval: time.Duration(n)},
				Mounts:      []mount.Mount{{Target: "/t", TmpfsOptions: &mount.TmpfsOptions{Options: options}}},
			},
		}}
	}
	for _, tc := range []struct {
		name              string
		minor             int
		given, had, wants int64
	}{
		{"an old client sets nothing", 39, 0, 1, 1},
		{"a client of an old version sets it", 39, 2, 1, 2},
		{"a client that knows all removes it", 52, 0, 1, 0},
	} {
		got := spec(tc.given)
		KeepNewerFields(apiversion.Version{Major: 1, Minor: tc.minor}, &got, spec(tc.had))
		if diff := cmp.Diff(spec(tc.wants), got); diff != "" {
			t.Errorf("%s: %s", tc.name, diff)
		}
	}
	got := spec(0)
	KeepNewerFields(apiversion.Version{Major: 1, Minor: 41}, &got, spec(1))
	if c := got.TaskTemplate.ContainerSpec; c.CapabilityDrop != nil || c.OomScoreAdj != 1 {
		t.Errorf("an update by a client of API 1.41 must remove only fields known to it: %+v", c)
	}
}
