package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/longtest"
)

// everything returns a spec in which every field is set, and every list has three different
// elements.
func everything() *swarmv1.ServiceSpec {
	spec := &swarmv1.ServiceSpec{}
	fill(spec.ProtoReflect(), 0)
	spec.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 3}}
	spec.Networks = nil // superseded by those of the task
	c := &swarmv1.ContainerSpec{}
	fill(c.ProtoReflect(), 0)
	spec.Task.Runtime = &swarmv1.TaskSpec_Container{Container: c}
	c.Hosts = []string{"10.0.0.1 a b", "10.0.0.2 b", "10.0.0.3 c"}
	return spec
}

// fill sets each field to a value that is not its default. Different n give different values.
func fill(m protoreflect.Message, n int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("key").MapKey(), protoreflect.ValueOfString("value"))
		case f.IsList():
			list := m.Mutable(f).List()
			for k := range 3 {
				if f.Message() != nil {
					element := list.NewElement()
					fill(element.Message(), k)
					list.Append(element)
				} else {
					list.Append(scalar(f, k))
				}
			}
		case f.Message() != nil:
			value := m.NewField(f)
			fill(value.Message(), n)
			m.Set(f, value)
		default:
			m.Set(f, scalar(f, n))
		}
	}
}

func scalar(f protoreflect.FieldDescriptor, n int) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(fmt.Sprintf("%s%d", strings.ReplaceAll(string(f.Name()), "_", ""), n))
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte{byte(n + 1)})
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(f.Enum().Values().Len() - 1))
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOfUint64(uint64(n + 2))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(uint32(n + 2))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(n + 2))
	case protoreflect.FloatKind:
		return protoreflect.ValueOfFloat32(0.5)
	}
	return protoreflect.ValueOfInt64(int64(n + 2))
}

// unordered returns the lists whose order has no effect.
func unordered(s *swarmv1.ServiceSpec) map[string]func(swap func(n int, swap func(i, j int))) {
	t, c := s.GetTask(), s.GetTask().GetContainer()
	return map[string]func(func(int, func(i, j int))){
		"environment":       swapper(c.Env),
		"groups":            swapper(c.Groups),
		"hosts":             func(swap func(int, func(i, j int))) { swapper(c.Hosts[1:])(swap) }, // the first two share a name
		"capabilities":      swapper(c.CapabilityAdd),
		"less capabilities": swapper(c.CapabilityDrop),
		"DNS options":       swapper(c.GetDnsConfig().GetOptions()),
		"ulimits":           swapper(c.Ulimits),
		"mounts":            swapper(c.Mounts),
		"secrets":           swapper(c.Secrets),
		"configs":           swapper(c.Configs),
		"networks":          swapper(t.Networks),
		"aliases":           swapper(t.Networks[0].Aliases),
		"constraints":       swapper(t.GetPlacement().GetConstraints()),
		"platforms":         swapper(t.GetPlacement().GetPlatforms()),
		"generic resources": swapper(t.GetResources().GetReservations().GetGeneric()),
		"resources":         swapper(t.ResourceReferences),
		"ports":             swapper(s.GetEndpoint().GetPorts()),
	}
}

func swapper[T any](list []T) func(func(int, func(i, j int))) {
	return func(swap func(int, func(i, j int))) {
		swap(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	}
}

// defaults set fields to the values that an empty spec has anyway.
var defaults = map[string]func(*swarmv1.ServiceSpec){
	"restart policy": func(s *swarmv1.ServiceSpec) {
		s.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: durationpb.New(5 * time.Second), Window: durationpb.New(0)}
	},
	"restart condition": func(s *swarmv1.ServiceSpec) {
		s.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY}
	},
	"update": func(s *swarmv1.ServiceSpec) {
		s.Update = &swarmv1.UpdateConfig{Parallelism: 1, Monitor: durationpb.New(5 * time.Second)}
	},
	"rollback": func(s *swarmv1.ServiceSpec) {
		s.Rollback = &swarmv1.UpdateConfig{Parallelism: 1, Delay: durationpb.New(0)}
	},
	"grace period": func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().StopGracePeriod = durationpb.New(10 * time.Second)
	},
	"resources": func(s *swarmv1.ServiceSpec) {
		s.Task.Resources = &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{}, Reservations: &swarmv1.Resources{}, MemorySwappiness: wrapperspb.Int64(-1)}
	},
	"processes":  func(s *swarmv1.ServiceSpec) { s.Task.GetContainer().PidsLimit = -1 },
	"placement":  func(s *swarmv1.ServiceSpec) { s.Task.Placement = &swarmv1.Placement{} },
	"log driver": func(s *swarmv1.ServiceSpec) { s.Task.LogDriver = &swarmv1.Driver{} },
	"DNS":        func(s *swarmv1.ServiceSpec) { s.Task.GetContainer().DnsConfig = &swarmv1.ContainerSpec_DNSConfig{} },
	"endpoint":   func(s *swarmv1.ServiceSpec) { s.Endpoint = &swarmv1.EndpointSpec{} },
	"tag":        func(s *swarmv1.ServiceSpec) { s.Task.GetContainer().Image = "docker.io/library/web:latest" },
	"privileges": func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().Privileges = &swarmv1.Privileges{Seccomp: &swarmv1.Privileges_SeccompOpts{}, Apparmor: &swarmv1.Privileges_AppArmorOpts{}}
	},
	"health": func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().Healthcheck = &swarmv1.HealthConfig{Interval: durationpb.New(0), Timeout: durationpb.New(0)}
	},
	"mount": func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().Mounts = []*swarmv1.Mount{{
			Type: swarmv1.Mount_TMPFS, Target: "/tmp/", Consistency: swarmv1.Mount_CONSISTENT, TmpfsOptions: &swarmv1.Mount_TmpfsOptions{Mode: 0o1777},
		}}
	},
	"secret": func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().Secrets = []*swarmv1.SecretReference{{SecretId: "id", Target: &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: "file", Uid: "0", Gid: "0"}}}}
	},
}

func plain() *swarmv1.ServiceSpec {
	return &swarmv1.ServiceSpec{Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
		Image: "web", Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_TMPFS, Target: "/tmp"}},
		Secrets: []*swarmv1.SecretReference{{SecretId: "id", Target: &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: "file"}}}},
	}}}}
}

// replaces reports whether changing a service's spec from old to spec replaces its tasks.
func replaces(old, spec *swarmv1.ServiceSpec) bool {
	s := &swarmv1.Service{Spec: old, SpecVersion: &swarmv1.Version{Index: 1}}
	task := tasks.New(nil, s, 1, "", time.Now())
	return !tasks.UpToDate(&swarmv1.Service{Spec: spec, SpecVersion: &swarmv1.Version{Index: 2}}, task)
}

func TestUpToDate_ignoresOrderAndDefaults(t *testing.T) {
	longtest.Check(t, func(rt *rapid.T) {
		old, spec := everything(), everything()
		for name, shuffle := range unordered(spec) {
			shuffle(func(n int, swap func(i, j int)) {
				for i := range n {
					swap(i, rapid.IntRange(0, n-1).Draw(rt, name))
				}
			})
		}
		if replaces(old, spec) || !tasks.SameSpec(old, spec) {
			rt.Fatalf("a change of an irrelevant order replaces tasks:\n%v\n%v", old, spec)
		}
		old, spec = plain(), plain()
		for _, s := range []*swarmv1.ServiceSpec{old, spec} {
			for name, write := range defaults {
				if rapid.Bool().Draw(rt, name) {
					write(s)
				}
			}
		}
		if replaces(old, spec) || !tasks.SameSpec(old, spec) {
			rt.Fatalf("an explicit default value replaces tasks:\n%v\n%v", old, spec)
		}
	})
}

func TestUpToDate_notIfAnyFieldDiffers(t *testing.T) {
	old, spec, fields := everything(), everything(), 0
	vary(spec.ProtoReflect(), "", func(field string) {
		if !strings.HasPrefix(field, ".task.") && !strings.HasPrefix(field, ".endpoint.") {
			return
		}
		fields++
		if !replaces(old, spec) {
			t.Errorf("a change of %s doesn't replace tasks", field)
		}
		if tasks.SameSpec(old, spec) != strings.Contains(field, ".pull_options.") {
			t.Errorf("after a change of %s: SameSpec = %v", field, !tasks.SameSpec(old, spec))
		}
	})
	if fields < 100 {
		t.Errorf("only %d fields were tested, want at least 100", fields)
	}
	if replaces(old, spec) {
		t.Error("the test didn't restore the fields")
	}
}

// vary changes one field of m or of a message in it at a time, and calls try with the field's path.
func vary(m protoreflect.Message, path string, try func(field string)) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if !m.Has(f) {
			continue
		}
		at, was := path+"."+string(f.Name()), proto.Clone(m.Interface())
		switch {
		case f.IsList() && f.Message() != nil:
			vary(m.Get(f).List().Get(0).Message(), at, try)
		case f.Message() != nil && !f.IsMap() && !strings.HasPrefix(string(f.Message().FullName()), "google."):
			vary(m.Get(f).Message(), at, try)
			continue
		}
		if f.IsList() || f.IsMap() || f.Message() != nil || f.Kind() == protoreflect.EnumKind || f.Kind() == protoreflect.BoolKind {
			m.Clear(f)
		} else {
			m.Set(f, scalar(f, 9))
		}
		try(at)
		proto.Reset(m.Interface())
		proto.Merge(m.Interface(), was)
	}
}

func TestUpToDate_respectsOrderThatMatters(t *testing.T) {
	for name, list := range map[string]func(*swarmv1.ContainerSpec) *[]string{
		"command":          func(c *swarmv1.ContainerSpec) *[]string { return &c.Command },
		"arguments":        func(c *swarmv1.ContainerSpec) *[]string { return &c.Args },
		"name servers":     func(c *swarmv1.ContainerSpec) *[]string { return &c.DnsConfig.Nameservers },
		"search domains":   func(c *swarmv1.ContainerSpec) *[]string { return &c.DnsConfig.Search },
		"repeated keys":    func(c *swarmv1.ContainerSpec) *[]string { c.Env = []string{"A=1", "A=2", "B=1"}; return &c.Env },
		"hosts of a name":  func(c *swarmv1.ContainerSpec) *[]string { return &c.Hosts },
		"test of a health": func(c *swarmv1.ContainerSpec) *[]string { return &c.Healthcheck.Test },
	} {
		old, spec := everything(), everything()
		list(old.GetTask().GetContainer())
		swapped := *list(spec.GetTask().GetContainer())
		swapped[0], swapped[1] = swapped[1], swapped[0]
		if !replaces(old, spec) {
			t.Errorf("a change of the order of the %s doesn't replace the task", name)
		}
	}
	old, spec := everything(), everything()
	slices.Reverse(spec.GetTask().GetPlacement().GetPreferences())
	if !replaces(old, spec) {
		t.Error("a change of the order of the preferences doesn't replace the task")
	}
}
