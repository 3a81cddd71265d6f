package composefile_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
)

// numbered repeats a text, with the numbers from 0 in place of #.
func numbered(n int, text string) string {
	var all strings.Builder
	for i := range n {
		all.WriteString(strings.ReplaceAll(text, "#", fmt.Sprint(i)))
	}
	return all.String()
}

func TestLoad_refusesFilesThatExpandWithoutLimit(t *testing.T) {
	const main = "compose.yaml"
	const plain = "services: {a: {image: a}}"
	large := strings.Repeat("x", 200_000)
	doubling := "A=xxxxxxxx\n" + numbered(40, "A=$A$A\n")
	aliases := "x-a: &a " + large + "\nx-b: [" + numbered(5000, "*a,") + "]"
	many := func(keys string) string { return "services:\n" + numbered(400, "  s#: {image: a, "+keys+"}\n") }
	base := "  base: {user: " + large + "}"
	diamonds := files{main: "include: [0.yaml]"}
	for i := range 40 {
		diamonds[fmt.Sprint(i, ".yaml")] = fmt.Sprintf("include: [%d.yaml, %[1]d.yaml]", i+1)
	}
	for want, projects := range map[string]map[string]files{
		"more than 32 MiB": {
			".env":               {main: plain, ".env": doubling},
			"env_file":           {main: "services: {a: {image: a, env_file: e}}", "e": doubling},
			"label_file":         {main: "services: {a: {image: a, label_file: e}}", "e": doubling},
			"uses of env_file":   {main: "services:\n" + numbered(40, "  s#: {image: a, env_file: e}\n"), "e": "#" + numbered(30_000, "=")},
			".env of an include": {main: "include: ['${D:-sub}/a.yaml']", "sub/a.yaml": plain, "sub/.env": doubling},
			"defaults in .env":   {main: plain, ".env": "A=" + numbered(20_000, "${B:-x}")},
		},
		"more than 16 MiB": {
			"aliases":              {main: aliases},
			"variables":            {main: "name: " + numbered(5000, "$A"), ".env": "A=" + large},
			"names of variables":   {main: many("environment: [A]"), ".env": "A=" + large},
			"the include's own":    {main: "include: [{path: a, env_file: e}]", "a": many("user: $A"), "e": "A=" + large},
			"a variable in a path": {main: "include: [$COMPOSE_PROJECT_NAME.yaml]", "shop.yaml": aliases},
			"extends of a job":     {main: "jobs: {a: {extends: {file: a, service: b}}}", "a": aliases},
			"extends":              {main: many("extends: next") + "  next: {extends: base}\n" + base},
			"extends of a file":    {main: many("extends: {file: a, service: base}"), "a": "services:\n" + base},
			"pre_start":            {main: "services:\n  a: {extends: base, pre_start: [" + numbered(400, "{},") + "]}\n" + base},
			"ports":                {main: many("ports: [1-65535]")},
			"defaults":             {main: "x-a: " + numbered(20_000, "${A:-") + numbered(20_000, "}")},
		},
		"more than 100 levels":   {"nesting": {main: "x-a: " + numbered(9000, "[") + numbered(9000, "]")}},
		"more than 500 services": {"services": {main: "services:\n" + numbered(501, "  s#: {image: a}\n")}},
		"more than 1000 files":   {"includes": diamonds, "documents": {main: numbered(1001, "---\n"+plain+"\n")}},
		"include cycle":          {"cycle in an override": {main: "include: [{path: [a, compose.yaml]}]", "a": plain}},
		"must be a string":       {"a number as the file": {main: "services: {a: {extends: {file: 1, service: b}}}"}},
	} {
		for name, project := range projects {
			t.Run(name, func(t *testing.T) { wantError(t, project, want) })
		}
	}
}

func TestLoad_acceptsALargeProject(t *testing.T) {
	_, err := composetest.Load(t, files{
		"compose.yaml": "include: [.base.yaml, .base.yaml]\nservices:\n" +
			numbered(100, "  s#: {extends: {file: .base.yaml, service: base}, env_file: .env}\n"),
		".base.yaml": "services: {base: {image: a, environment: [" + numbered(100, "'A#=${V#:-none}',") + "]}}",
		".env":       numbered(300, "V#="+strings.Repeat("x", 100)+"\n"),
	})
	if err != nil {
		t.Error(err)
	}
}

func TestLoad_endsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	input, writer := io.Pipe()
	defer writer.Close()
	go func() {
		_, _ = io.WriteString(writer, "services:") // it returns when the reading has begun
		cancel()
	}()
	_, err := composefile.Load(ctx, composefile.Options{Directory: t.TempDir(), Files: []string{"-"}, Stdin: input})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
