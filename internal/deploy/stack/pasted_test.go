package stack_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/docker/apiversion"
)

const (
	canary = "c4n4ry"
	web    = "services:\n  web:\n    image: web\n"
)

// plantCanaries makes a directory with files the current and the home directory, and sets variables.
func plantCanaries(tb testing.TB) (dir string) {
	other := "services: {base: {image: " + canary + "}}"
	dir = composetest.Write(tb, map[string]string{
		".env": "FROM_FILE=" + canary, "vars": "A=" + canary, "other.yaml": other, "compose.yaml": other,
		"site/index.html": canary, "Dockerfile": "FROM " + canary,
	})
	tb.Setenv("HOME", filepath.Join(dir, canary))
	tb.Setenv("FROM_PROCESS", canary)
	tb.Setenv("COMPOSE_PROFILES", "hidden")
	return dir
}

func outcomeOf(project *composefile.Project, err error) string {
	if err != nil {
		return "refused: " + err.Error()
	}
	version, _ := apiversion.Parse("1.47")
	s, err := stack.New(project, stack.Target{Skep: true, API: version, Nodes: 1})
	if err != nil {
		return "refused: " + err.Error()
	}
	text, _ := json.Marshal(s)
	for _, c := range s.Contents {
		text = append(text, c.Data...)
	}
	return string(text)
}

// paste returns the stack of a text, or its refusal.
func paste(tb testing.TB, compose, variables string) string {
	pasted := composefile.Pasted{Name: "shop", Compose: compose, Variables: variables}
	return outcomeOf(composefile.LoadPasted(tb.Context(), pasted))
}

// attempts returns files that would read something, with a part of the expected result.
func attempts() [][2]string {
	const noFiles, needsDisk = ": vars: file does not exist in the form", ": the form cannot read files"
	return [][2]string{
		{web + "    env_file: vars", "line 4: service web: env_file" + noFiles},
		{web + "    env_file: [{path: vars, required: false}]", `"Name":"shop_web"`},
		{web + "    label_file: vars", "line 4: service web: label_file" + noFiles},
		{web + "    build: .", "line 4: service web: build" + needsDisk},
		{web + "    extends: {file: other.yaml, service: base}", "line 4: service web: extends.file" + needsDisk},
		{web + "    pre_start: [{command: x, env_file: vars}]", "pre_start.env_file" + noFiles},
		{web + "    secrets: [s]\nsecrets:\n  s: {file: vars}", "line 6: secret s" + noFiles},
		{web + "    configs: [c]\nconfigs:\n  c: {file: '${NONE:-vars}'}", "line 6: config c" + noFiles},
		{web + "include: [other.yaml]", "other.yaml: file does not exist"},
		{web + "jobs:\n  j: {image: j, env_file: vars, triggers: {manual: true}}", "line 5: job j: env_file" + noFiles},
		{web + "    volumes: ['./site:/site:ro']", "line 4: service web: volumes: ./site does not exist here"},
		{web + "    volumes: ['${NONE:-.}/vars:/vars']", `"Source":"shop_vars-`},
		{web + "    volumes: [{type: bind, source: vars, target: /vars}]", `"Source":"shop_vars-`},
		{web + "    volumes: ['~/x:/x']", `"Source":"shop_x-`},
		{web + "    security_opt: ['seccomp=vars']", ""},
		{web + "    credential_spec: {file: vars}", "line 4: service web: credential_spec: tasks of a swarm cannot"},
		{web + "    provider: {type: x}", "skep runs no providers"},
		{web + "models: {m: {model: x}}", "line 4: models: skep runs no models"},
		{web + "    develop: {watch: [{action: sync, path: site, target: /x}]}", `"Name":"shop_web"`},
		{"x-a: &a\n  env_file: vars\n" + web + "    <<: *a", "line 2: service web: env_file" + noFiles},
		{"x-a: &a {include: [other.yaml]}\n<<: [*a]\n" + web, "other.yaml: file does not exist"},
		{"x-k: &k env_file\n" + web + "    *k : vars", "env_file" + noFiles},
		{web + "    !!binary ZW52X2ZpbGU= : vars", "env_file" + noFiles},
		{web + "    ${NONE:-env_file}: vars", "no such key"},
		{web + "---\nservices: {web: {env_file: vars}}", "line 5: service web: env_file" + noFiles},
		{web + "    env_file: !reset vars", "line 4: a pasted file cannot have !reset"},
		{web + "    environment: [FROM_PROCESS, FROM_FILE, 'A=${FROM_PROCESS}${FROM_FILE}${HOME}']", `"A="`},
		{web + "    secrets: [s]\nsecrets:\n  s: {environment: FROM_PROCESS}", "FROM_PROCESS is empty or not set"},
		{web + "    profiles: [hidden]", "no service with an active profile"},
		{web + "    healthcheck:\n      tset: x", "line 4: services.web.healthcheck"},
		{web + "\tinit: true", "line 4 is indented with a tab"},
		{"```yaml\n" + web, "line 1: remove the backticks"},
		{web + "    init:\u00a0true\n    tty: true", "line 4 has a no-break space"},
		{"", "the Compose file is empty"},
	}
}

func TestPasted_readsNothingOfThisMachine(t *testing.T) {
	dir, empty := plantCanaries(t), t.TempDir()
	for _, attempt := range attempts() {
		t.Chdir(dir)
		got := paste(t, attempt[0], "COPY=${FROM_PROCESS-}\nFROM_PROCESS\n")
		if !strings.Contains(got, attempt[1]) || strings.Contains(got, canary) || strings.Contains(got, dir) {
			t.Errorf("%s\ngives %s\nwant %s", attempt[0], got, attempt[1])
		}
		t.Chdir(empty)
		if without := paste(t, attempt[0], ""); without != got {
			t.Errorf("%s\ngives %s\nbut without the files %s", attempt[0], got, without)
		}
	}
}

// The list of keys is not the only barrier.
func TestPasted_translationOpensNoFiles(t *testing.T) {
	dir := plantCanaries(t)
	compose := web + "    build: .\n    secrets: [s]\n    volumes: ['./site:/site:ro']\nsecrets: {s: {file: vars}}"
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(compose), 0o600); err != nil {
		t.Fatal(err)
	}
	project, err := composefile.Load(t.Context(), composefile.Options{Name: "shop", Directory: dir})
	if got := outcomeOf(project, err); !strings.Contains(got, canary) {
		t.Fatalf("a project of files gives %s", got)
	}
	project.IsPasted = true
	got := outcomeOf(project, nil)
	if !strings.Contains(got, "build: the form") || !strings.Contains(got, "in the form") ||
		strings.Contains(got, canary) {
		t.Errorf("got %s", got)
	}
}

func TestPasted_isTheSameAsFiles(t *testing.T) {
	const variables = "TAG=2\nPASSWORD='a b'\nURL=db:${TAG}\nCOMPOSE_PROFILES=extra\n"
	const compose = `x-common: &common {restart: always, labels: [a=b]}
services:
  db:
    <<: *common
    image: db:${TAG}
    environment: [URL, NONE, DAY=2020-01-01]
    volumes: [data:/data, /etc/ssl:/ssl:ro]
    secrets: [password]
  web:
    image: web
    command: []
    environment: {URL: , DAY: 2020-01-01}
    depends_on: [db]
    pre_start: [{command: migrate, environment: [TAG]}]
    ports: ["80-82:80-82"]
    configs: [page]
  copy: {extends: db, profiles: [extra]}
jobs:
  clean: {image: clean, environment: [URL], labels: {a: b}, triggers: {manual: true}}
volumes: {data: }
secrets: {password: {environment: PASSWORD}}
configs: {page: {content: "at ${URL}"}}
---
services: {web: {deploy: {replicas: "${TAG}"}}}
`
	want := outcomeOf(composetest.Load(t, map[string]string{"compose.yaml": compose, ".env": variables}))
	if strings.HasPrefix(want, "refused") {
		t.Fatal(want)
	}
	windows := func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") }
	for name, save := range map[string]func(string) string{
		"plain": func(text string) string { return text },
		"BOM":   func(text string) string { return "\ufeff" + windows(text) },
		"UTF-16": func(text string) string {
			return "\xff\xfe" + strings.Join(strings.Split(windows(text), ""), "\x00") + "\x00"
		},
	} {
		if got := paste(t, save(compose), save(variables)); got != want {
			t.Fatalf("%s gives\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestPasted_refusesWhatExpandsTooFar(t *testing.T) {
	aliases, doubling, extending := "x-0: &a0 [x, x]\n", "V0=xx\n", ""
	for i := 1; i < 60; i++ {
		aliases += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i, i-1)
		doubling += fmt.Sprintf("V%d=${V%d}${V%[2]d}\n", i, i-1)
		extending += fmt.Sprintf("  s%d: {extends: web}\n", i)
	}
	long := strings.Repeat("x", 200<<10)
	for _, c := range []struct{ compose, variables, want string }{
		{aliases + web, "", "when its aliases are expanded"},
		{"x-a: &a [*a]\n" + web, "", "refused"},
		{web, doubling, "more than 32 MiB"},
		{web + "    command: " + strings.Repeat("$A", 1000), "A=" + long, "too large"},
		{"x-a: &a " + long + "\nx-b: [" + strings.Repeat("*a,", 1000) + "]\n" + web, "", "too large"},
		{web + "    command: " + long + long + "\n" + extending, "", "too large"},
		{web + "    ports: ['${P}']", "P=1-65535", "more than 5000 ports"},
		{web + "#" + long + long + long, "", "larger than"},
		{web + "# caf\xe9", "", "save it as UTF-8"},
	} {
		if got := paste(t, c.compose, c.variables); !strings.Contains(got, c.want) {
			t.Errorf("%.80q gives %.200s, want %s", c.compose, got, c.want)
		}
	}
}

func TestPasted_knowsEachKeyThatSkepDeployHas(t *testing.T) {
	for _, row := range composefile.ServiceKeys() {
		for key := range strings.FieldsSeq(row.Keys) {
			key, _, _ = strings.Cut(key, ".")
			if got := paste(t, "services: {web: {"+key+": }}", ""); strings.Contains(got, "no such key") {
				t.Errorf("%s: %s", key, got)
			}
		}
	}
}

func FuzzPasted(f *testing.F) {
	dir := plantCanaries(f)
	for _, attempt := range attempts() {
		f.Add(attempt[0], "A=${FROM_PROCESS-}")
	}
	f.Fuzz(func(t *testing.T, compose, variables string) {
		t.Chdir(dir)
		got := paste(t, compose, variables)
		if strings.Contains(got, canary) && !strings.Contains(compose+variables, canary[:2]) {
			t.Errorf("got %s", got)
		}
	})
}
