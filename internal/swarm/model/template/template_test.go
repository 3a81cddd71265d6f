package template_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/template"
)

var node = &swarmv1.NodeDescription{Hostname: "host-1", Platform: &swarmv1.Platform{Architecture: "x86_64", Os: "linux"}}

func task(c *swarmv1.ContainerSpec) *swarmv1.Task {
	return &swarmv1.Task{
		Id: "t1", ServiceId: "s1", NodeId: "n1", Slot: 3,
		ServiceAnnotations: &swarmv1.Annotations{Name: "web", Labels: map[string]string{"com.example.zone": "a"}},
		Spec:               &swarmv1.TaskSpec{ForceUpdate: 7, Runtime: &swarmv1.TaskSpec_Container{Container: c}},
	}
}

func TestExpand_insertsTheFieldsOfEachTask(t *testing.T) {
	before := task(&swarmv1.ContainerSpec{
		Image: "{{.Untouched}}", Hostname: "{{.Service.Name}}-{{.Task.Slot}}",
		Env: []string{"PLAIN=1", "ME={{.Task.Name}} on {{.Node.Hostname}}", `ZONE={{index .Service.Labels "com.example.zone"}}`, "P={{.Node.Platform.OS}}", `J={{join "/" .Service.ID .Node.ID .Task.ID}}`},
		Mounts: []*swarmv1.Mount{{
			Source: "data-{{.Task.Slot}}", Target: "/{{.Service.Name}}",
			VolumeOptions: &swarmv1.Mount_VolumeOptions{
				Labels:       map[string]string{"of": "{{.Task.ID}}"},
				DriverConfig: &swarmv1.Driver{Name: "nfs", Options: map[string]string{"device": ":/{{.Node.ID}}"}},
			},
		}},
	})
	kept := proto.CloneOf(before)
	got, err := template.Expand(before, node)
	if err != nil {
		t.Fatal(err)
	}
	want := task(&swarmv1.ContainerSpec{
		Image: "{{.Untouched}}", Hostname: "web-3",
		Env: []string{"PLAIN=1", "ME=web.3.t1 on host-1", "ZONE=a", "P=linux", "J=s1/n1/t1"},
		Mounts: []*swarmv1.Mount{{
			Source: "data-3", Target: "/web",
			VolumeOptions: &swarmv1.Mount_VolumeOptions{
				Labels:       map[string]string{"of": "t1"},
				DriverConfig: &swarmv1.Driver{Name: "nfs", Options: map[string]string{"device": ":/n1"}},
			},
		}},
	})
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
	if !proto.Equal(before, kept) {
		t.Error("Expand modified its argument")
	}
}

func TestExpand_leavesTasksWithoutTemplatesAlone(t *testing.T) {
	for _, c := range []*swarmv1.ContainerSpec{nil, {Env: []string{"A={b}"}}} {
		before := task(c)
		if got, err := template.Expand(before, node); got != before || err != nil {
			t.Errorf("got %v, %v", got, err)
		}
	}
}

func TestExpand_usesTheNodeIDAsSlotOfAGlobalTask(t *testing.T) {
	global := task(&swarmv1.ContainerSpec{Hostname: "{{.Task.Slot}} {{.Task.Name}}"})
	global.Slot = 0
	got, err := template.Expand(global, node)
	if name := got.GetSpec().GetContainer().GetHostname(); err != nil || name != "n1 web.n1.t1" {
		t.Errorf("got %q, %v", name, err)
	}
}

func TestExpand_numbersTheSlotsOfJobsFromZero(t *testing.T) {
	first := task(&swarmv1.ContainerSpec{Hostname: "{{.Task.Slot}} {{.Task.Name}}"})
	first.Slot, first.Annotations = 0, &swarmv1.Annotations{Name: "web.0.t1"}
	got, err := template.Expand(first, node)
	if name := got.GetSpec().GetContainer().GetHostname(); err != nil || name != "0 web.0.t1" {
		t.Errorf("got %q, %v", name, err)
	}
}

func TestTemplates_haveLimitedCost(t *testing.T) {
	for name, text := range map[string]string{
		"loops":               `{{range 1000000}}{{range 1000000}}{{end}}{{end}}`,
		"recursive templates": `{{define "a"}}{{template "a"}}{{template "a"}}{{end}}{{template "a"}}`,
		"growing text":        `{{$a := "0123456789"}}{{range 100}}{{$a = print $a $a}}{{end}}`,
		"growing escapes":     `{{$a := "'"}}{{range 100}}{{$a = js $a}}{{end}}`,
		"wide numbers":        `{{printf "%999999d" 1}}`,
		"wide arguments":      `{{printf "%*d" 999999 1}}`,
		"repeated arguments":  `{{printf "%[1]s%[1]s" "a"}}`,
		"much output":         `{{range 1000}}{{range 1000}}0123456789{{end}}{{end}}`,
		"calls":               `{{call .Service.Name}}`,
	} {
		t.Run(name, func(t *testing.T) {
			_, err := template.Expand(task(&swarmv1.ContainerSpec{Hostname: text}), node)
			if err == nil {
				t.Error("an expensive template was accepted")
			} else if len(err.Error()) > 1000 {
				t.Errorf("the error has %d bytes, want at most 1000", len(err.Error()))
			}
		})
	}
}

func TestCheck_rejectsInvalidTemplates(t *testing.T) {
	for text, want := range map[string]string{
		"plain":                                  "",
		"{{.Service.Labels.anything}}":           "",
		"{{with .Service}}{{.Name}}{{end}}":      "",
		"{{if eq .Task.Slot \"1\"}}first{{end}}": "",
		"{{.Task.Slot":                           "unclosed action",
		"{{.Service.Secret}}":                    "there is no .Service.Secret, but",
		"{{$.Nope}}":                             "there is no .Nope, but",
		"{{if .Service.Name.Length}}{{end}}":     "there is no .Service.Name.Length, but",
		"{{secret \"a\"}}":                       "function \"secret\" not defined",
	} {
		err := template.Check(task(&swarmv1.ContainerSpec{Env: []string{"A=" + text}}).GetSpec(), nil)
		switch {
		case want == "" && err != nil, want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	if err := template.Check(nil, nil); err != nil {
		t.Error(err)
	}
}

func TestExpandPayload_insertsSecretsConfigsAndEnvironment(t *testing.T) {
	files := template.Files{Secret: func(target string) ([]byte, bool) { return []byte("hunter2"), target == "password" }}
	of := task(&swarmv1.ContainerSpec{Env: []string{"MODE=fast", "MODE=slow=er"}})
	budget := template.PayloadBudget(template.NewContext(of, node))
	got, err := budget.ExpandPayload(of, files, []byte(`{{.Service.Name}}:{{secret "password"}}@{{.Node.Hostname}}?{{env "MODE"}}{{env "NONE"}}`))
	if string(got) != "web:hunter2@host-1?slow=er" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	for _, text := range []string{`{{secret "other"}}`, `{{config "password"}}`} {
		if got, err := budget.ExpandPayload(of, files, []byte(text)); err == nil {
			t.Errorf("%s was expanded to %q, want an error", text, got)
		}
	}
}

func FuzzExpand(f *testing.F) {
	for _, seed := range []string{
		"{{.Task.Slot}}", `{{range $k, $v := .Service.Labels}}{{$k}}{{break}}{{else}}{{end}}`, `{{define "a"}}{{.}}{{end}}{{template "a" .Node}}`,
		`{{printf "%q %d" .Task.ID 5 | html}}`, `{{with $x := .Service}}{{$x.Name}}{{else with 1}}{{end}}`, `{{(index .Service.Labels "a").B}}`, "{{/* */}}", `{{block "b" .}}{{end}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		of := task(&swarmv1.ContainerSpec{Hostname: text})
		got, err := template.Expand(of, node)
		if err == nil && len(got.GetSpec().GetContainer().GetHostname()) > 2<<20 {
			t.Error("the expanded text is longer than the limit")
		}
		refusal := template.Check(of.GetSpec(), of.GetServiceAnnotations())
		if err == nil && refusal != nil && !errors.Is(refusal, template.ErrTooExpensive) { // its sample has longer IDs
			t.Error("a valid template was rejected")
		}
	})
}
