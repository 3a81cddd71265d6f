package extension_test

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// The literals in this file are what released versions store and send. If a test fails, the code is wrong.

func TestReadiness_keepsItsMessages(t *testing.T) {
	for readiness, message := range map[extension.Readiness]string{
		extension.Started: "started",
		extension.Awaited: "started, but takes no connections on its ports yet",
		extension.Ready:   "started and ready",
	} {
		read := extension.ReadinessOf(&swarmv1.TaskStatus{Message: message})
		if readiness.Message() != message || read != readiness {
			t.Errorf("readiness %d is written as %q, and %q is read as %d", readiness, readiness.Message(), message, read)
		}
	}
}

func TestNotes_keepTheirIndexEntries(t *testing.T) {
	shared := &swarmv1.Annotations{Name: "job.0.t", Indices: []*swarmv1.IndexEntry{
		{Key: "other", Val: "kept"}, {Key: "skep.restarts", Val: "1"},
	}}
	task := &swarmv1.Task{Annotations: shared}
	notes := extension.TaskNotes{MustGetReady: true, Replaces: "old", UpdateFailed: true, Restarts: 3, EarlyEnds: 2}
	extension.SetNotes(task, notes)
	var got []string
	for _, e := range task.GetAnnotations().GetIndices() {
		got = append(got, e.GetKey()+"="+e.GetVal())
	}
	want := []string{"other=kept", "skep.vain=2", "skep.restarts=3", "skep.moves=old", "skep.answered=yes", "skep.update=failed"}
	if !slices.Equal(got, want) || task.GetAnnotations().GetName() != "job.0.t" {
		t.Errorf("got %q and the name %q, want %q", got, task.GetAnnotations().GetName(), want)
	}
	if read := extension.NotesOf(task); read != notes {
		t.Errorf("read %+v, want %+v", read, notes)
	}
	if other := extension.NotesOf(&swarmv1.Task{Annotations: shared}); other != (extension.TaskNotes{Restarts: 1}) {
		t.Errorf("a task that shared the annotations now has %+v", other)
	}
}

func TestCapabilities_keepTheirPlugins(t *testing.T) {
	can := extension.Capabilities{
		Skep: true, EngineAPI: "read",
		Networks: true, TunnelAddress: "10.0.0.1", Key: "a2V5", OtherKey: "b3RoZXI=",
	}
	want := []swarm.PluginDescription{
		{Type: "Engine API", Name: "read"},
		{Type: "Network", Name: "skep"}, {Type: "Network address", Name: "10.0.0.1"},
		{Type: "Network key", Name: "a2V5"}, {Type: "Other network key", Name: "b3RoZXI="},
	}
	var got []swarm.PluginDescription
	for _, p := range can.Plugins() {
		got = append(got, swarm.PluginDescription{Type: p.GetType(), Name: p.GetName()})
	}
	if !slices.Equal(got[:len(want)], want) {
		t.Errorf("got %v, want %v first", got, want)
	}
	description := &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()}}
	if a, b := extension.CapabilitiesOf(description), extension.CapabilitiesOfAPI(want...); a != can || b != can {
		t.Errorf("read %+v and %+v, want %+v", a, b, can)
	}
}

func TestStock_needsPluginsWithoutSkep(t *testing.T) {
	node := func(plugins ...*swarmv1.PluginDescription) *swarmv1.Node {
		return &swarmv1.Node{Description: &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: plugins}}}
	}
	overlay := &swarmv1.PluginDescription{Type: "Network", Name: "overlay"}
	skep := &swarmv1.PluginDescription{Type: "engine api", Name: "none"}
	got := []bool{extension.Stock(node(overlay)), extension.Stock(node(overlay, skep)), extension.Stock(node())}
	if want := []bool{true, false, false}; !slices.Equal(got, want) {
		t.Errorf("an engine, skep and a new node: got %v, want %v", got, want)
	}
}
