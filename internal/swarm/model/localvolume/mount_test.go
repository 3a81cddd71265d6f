package localvolume_test

import (
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func volume(source string) *swarmv1.Mount {
	return &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Source: source, Target: "/data"}
}

func withDriver(name string, options map[string]string) *swarmv1.Mount {
	m := volume("data")
	m.VolumeOptions = &swarmv1.Mount_VolumeOptions{DriverConfig: &swarmv1.Driver{Name: name, Options: options}}
	return m
}

func replicated(n uint64, mounts ...*swarmv1.Mount) *swarmv1.Service {
	return &swarmv1.Service{Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "db"},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: n}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Mounts: mounts}}},
	}}
}

func global(mounts ...*swarmv1.Mount) *swarmv1.Service {
	s := replicated(0, mounts...)
	s.Spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
	return s
}

func job(completions uint64, mounts ...*swarmv1.Mount) *swarmv1.Service {
	s := replicated(0, mounts...)
	s.Spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{TotalCompletions: completions}}
	return s
}

func TestMountsOfSlot(t *testing.T) {
	readOnly := volume("data")
	readOnly.Readonly = true
	own := []localvolume.Mount{{Name: "data", Writes: true, Exclusive: true, Bound: true, NeedsHome: true}}
	common := []localvolume.Mount{{Name: "data", Writes: true}}
	for name, c := range map[string]struct {
		service *swarmv1.Service
		want    []localvolume.Mount
	}{
		"one replica":            {replicated(1, volume("data")), own},
		"no replica":             {replicated(0, volume("data")), own},
		"two replicas":           {replicated(2, volume("data")), common},
		"a job":                  {job(1, volume("data")), own},
		"a job with two slots":   {job(2, volume("data")), common},
		"global":                 {global(volume("data")), common},
		"global, by slot":        {global(volume("data-{{.Task.Slot}}")), nil},
		"read-only":              {replicated(2, readOnly), []localvolume.Mount{{Name: "data", Bound: true, NeedsHome: true}}},
		"read-only and writable": {replicated(1, volume("data"), readOnly), own},
		"by slot": {
			replicated(3, volume("{{.Service.Name}}-{{.Task.Slot}}")),
			[]localvolume.Mount{{Name: "db-2", Writes: true, Exclusive: true, Bound: true, NeedsHome: true, PerSlot: true}},
		},
		"by slot, with a function": {
			replicated(3, volume(`{{ printf "db-%s" .Task.Slot }}`)),
			[]localvolume.Mount{{Name: "db-2", Writes: true, Exclusive: true, Bound: true, NeedsHome: true, PerSlot: true}},
		},
		"by service":         {replicated(2, volume("{{.Service.Name}}")), []localvolume.Mount{{Name: "db", Writes: true}}},
		"by node":            {replicated(1, volume("data-{{.Node.ID}}")), nil},
		"by task":            {replicated(1, volume("{{.Task.Name}}")), nil},
		"a broken template":  {replicated(1, volume("{{.Nothing}}")), nil},
		"anonymous":          {replicated(1, volume("")), nil},
		"another driver":     {replicated(1, withDriver("netapp", nil)), nil},
		"NFS":                {replicated(1, withDriver("local", map[string]string{"type": "nfs"})), nil},
		"tmpfs":              {replicated(1, withDriver("", map[string]string{"type": "tmpfs"})), nil},
		"a node's directory": {replicated(1, withDriver("", map[string]string{"type": "none", "o": "bind"})), own},
	} {
		if got := localvolume.MountsOfSlot(c.service, 2); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSlotsHaveIdentity(t *testing.T) {
	named := func(hostname string) *swarmv1.Service {
		s := replicated(2)
		s.GetSpec().GetTask().GetContainer().Hostname = hostname
		return s
	}
	for name, c := range map[string]struct {
		service *swarmv1.Service
		want    bool
	}{
		"a hostname by slot":     {named("db{{.Task.Slot}}"), true},
		"a hostname by node":     {named("{{.Node.Hostname}}"), false},
		"a volume by slot":       {replicated(2, volume("data{{.Task.Slot}}")), true},
		"a shared name":          {replicated(2, volume("data")), true},
		"a shared name, now one": {replicated(1, volume("data")), true},
	} {
		if got := localvolume.SlotsHaveIdentity(c.service); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// Allocations stand for time here: each step of a template has some.
func TestMountsOfSlot_spendsOneBudgetOnASpecThatWasNeverChecked(t *testing.T) {
	loops := slices.Repeat([]*swarmv1.Mount{volume("a{{range 100000}}{{end}}")}, 60)
	s := replicated(2, append(loops, volume("data-{{.Task.Slot}}"))...)
	var got []localvolume.Mount
	if n := testing.AllocsPerRun(1, func() { got = localvolume.MountsOfSlot(s, 1) }); n > 30_000 {
		t.Errorf("got %v allocations", n)
	}
	if len(got) != 1 || got[0].Name != "data-1" {
		t.Errorf("got %v, want only the volume with a plain name", got)
	}
}
