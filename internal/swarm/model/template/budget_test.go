package template_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/template"
)

// labelled returns a task of a service with 100 labels.
func labelled(c *swarmv1.ContainerSpec) *swarmv1.Task {
	t := task(c)
	for i := range 99 {
		t.ServiceAnnotations.Labels[fmt.Sprint("label", i)] = strings.Repeat("v", 100)
	}
	return t
}

func variables(n int, text string) *swarmv1.ContainerSpec {
	return &swarmv1.ContainerSpec{Env: slices.Repeat([]string{"A=" + text}, n)}
}

func volumes(n int, name string) *swarmv1.ContainerSpec {
	return &swarmv1.ContainerSpec{Mounts: slices.Repeat([]*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: name}}, n)}
}

func TestBudget_sufficesForReasonableSpecs(t *testing.T) {
	for name, c := range map[string]*swarmv1.ContainerSpec{
		"many variables":   variables(500, "{{.Task.Name}}"),
		"a long variable":  variables(1, strings.Repeat("x", 128<<10)+"{{.Node.Hostname}}"),
		"all labels":       variables(5, `{{range $k, $v := .Service.Labels}}{{printf "%s=%q," $k $v}}{{end}}`),
		"a list of peers":  variables(10, `{{range $i := 50}}{{$.Service.Name}}-{{$i}}:2380,{{end}}`),
		"many volumes":     volumes(40, "{{.Service.Name}}-data-{{.Task.Slot}}"),
		"computed volumes": volumes(30, `{{index .Service.Labels "com.example.zone"}}_{{printf "%02s" .Task.Slot}}`),
	} {
		of := labelled(c)
		_, err := template.Expand(of, node)
		if err := errors.Join(err, template.Check(of.GetSpec(), of.GetServiceAnnotations())); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBudget_refusesExpensiveSpecsInLittleMemory(t *testing.T) {
	for name, c := range map[string]*swarmv1.ContainerSpec{
		"long loops":         volumes(60, "{{range 100000}}{{end}}"),
		"many short loops":   volumes(20, "{{range 100}}{{end}}"),
		"a hostname":         {Hostname: "{{range 1000}}{{end}}"},
		"many variables":     variables(100, "{{range 100}}{{end}}"),
		"failing variables":  variables(100, "{{range 100}}{{end}}{{.Service.Labels.none}}"),
		"labels in errors":   variables(100, "{{range .}}{{end}}"),
		"printed labels":     variables(1, "{{print"+strings.Repeat(" .Service.Labels", 5000)+"}}"),
		"padded labels":      variables(1, `{{printf "`+strings.Repeat("%999v", 40)+`"`+strings.Repeat(" .", 40)+"}}"),
		"sorted labels":      variables(1, "{{range 200}}{{range $.Service.Labels}}{{break}}{{end}}{{end}}"),
		"recursion in loops": variables(1, `{{define "a"}}{{range 1}}{{template "a"}}{{end}}{{end}}{{template "a"}}`),
		"unused text":        volumes(1, `{{define "a"}}{{print`+strings.Repeat(" 1", 200_000)+"}}{{end}}"),
	} {
		t.Run(name, func(t *testing.T) {
			of := labelled(c)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := template.Check(of.GetSpec(), of.GetServiceAnnotations())
			runtime.ReadMemStats(&after)
			if !errors.Is(err, template.ErrTooExpensive) {
				t.Errorf("Check returned %v", err)
			}
			if used := after.TotalAlloc - before.TotalAlloc; used > 16<<20 {
				t.Errorf("Check has allocated %d bytes", used)
			}
			if _, err := template.Expand(of, node); err == nil {
				t.Error("Expand has accepted the spec")
			}
		})
	}
}

func TestBudget_cannotBeRaisedByATemplate(t *testing.T) {
	if _, err := template.Expand(task(variables(1, "{{_spend -1000000000}}")), node); err == nil {
		t.Error("a template can call the function that charges for it")
	}
}

func TestBudget_isSharedByThePayloadsOfATask(t *testing.T) {
	of := task(nil)
	budget, payload := template.PayloadBudget(template.NewContext(of, node)), make([]byte, 1<<20)
	for i := range 17 {
		if _, err := budget.ExpandPayload(of, template.Files{}, payload); (err != nil) != (i == 16) {
			t.Fatalf("payload %d: %v", i, err)
		}
	}
}
