package stack_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
	"github.com/skep/skep/internal/deploy/stack"
)

// entries returns a YAML map with eight entries. # in the pattern stands for their numbers.
func entries(pattern string) string {
	var all []string
	for i := range 8 {
		all = append(all, strings.ReplaceAll(pattern, "#", fmt.Sprint(i)))
	}
	return "{" + strings.Join(all, ", ") + "}"
}

// outcome returns the stack of a directory with its build commands, or its error.
func outcome(t *testing.T, dir string) string {
	t.Helper()
	project, err := composefile.Load(t.Context(), composefile.Options{Name: "shop", Directory: dir})
	if err != nil {
		return err.Error()
	}
	s, err := stack.New(project, stack.Target{Nodes: 1})
	if err != nil {
		return err.Error()
	}
	parts := []any{s.Services}
	for _, b := range s.Builds {
		parts = append(parts, b.Args())
	}
	text, err := json.Marshal(parts)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestNew_givesTheSameResultEachTime(t *testing.T) {
	web := func(keys string) string { return "{web: {image: a, " + keys + "}}\nnetworks: " + entries("n#: {}") }
	hosts := "extra_hosts: " + entries("h#: 10.0.0.#")
	limits := "ulimits: {nofile: 1, nproc: 2, core: 3, stack: 4}"
	for want, services := range map[string]string{
		"V0=a":         web(hosts + ", " + limits + ", environment: " + entries("V#: a") + ", networks: " + entries("n#: {}")),
		"--add-host":   web("build: {context: ., " + hosts + ", " + limits + ", ssh: " + entries("k#: /k") + "}"),
		"skep.l0":      web("deploy: {labels: " + entries("skep.l#: a") + "}"),
		"ipv4_address": web("networks: " + entries("n#: {ipv4_address: 10.0.#.2}")),
		"UTF-16":       entries("s#: {image: a, env_file: '#.env'}"),
		"has the name": entries("s#: {image: a, pre_start: [{command: a}]}, s#-pre-start-1: {image: a}"),
	} {
		files := map[string]string{"compose.yaml": "services: " + services, "Dockerfile": "FROM a"}
		for i := range 8 {
			files[fmt.Sprint(i, ".env")] = "A\x00"
		}
		dir := composetest.Write(t, files)
		first := outcome(t, dir)
		for range 5 {
			if got := outcome(t, dir); got != first || !strings.Contains(got, want) {
				t.Errorf("want one result with %q, got\n%s\nand\n%s", want, first, got)
				break
			}
		}
	}
}
