package scope

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestVolumesOf_expandsTheStartThatTheServiceDetermines(t *testing.T) {
	for source, want := range map[string]string{
		"data":                             "data",
		"{{.Service.Name}}-{{.Task.Slot}}": "bank_db-{{.Task.Slot}}",
		"{{ .Task.Name }}":                 "bank_db.{{.Task.Slot}}.{{.Task.ID}}",
		"{{.Node.ID}}{{.Service.Name}}":    "{{.Node.ID}}{{.Service.Name}}",
		"{{.Service.Name | len}}":          "{{.Service.Name | len}}",

		`{{index .Service.Labels "com.docker.stack.namespace"}}_data`: "bank_data",
	} {
		container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: source}}}
		got := volumesOf(&swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "bank_db", Labels: map[string]string{swarmv1.LabelStack: "bank"}},
			Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		})
		if len(got) != 1 || got[0].Name != want {
			t.Errorf("%s: got %+v, want %s", source, got, want)
		}
	}
}
