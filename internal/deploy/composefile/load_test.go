package composefile_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/schema"
	"golang.org/x/text/encoding/unicode"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
)

type files = map[string]string

func utf16(t *testing.T, text string) string {
	t.Helper()
	encoded, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return encoded
}

func wantError(t *testing.T, given files, parts ...string) {
	t.Helper()
	_, err := composetest.Load(t, given)
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got %v, want an error with %q", err, part)
		}
	}
}

func TestKeys_areThoseOfTheSpecification(t *testing.T) {
	rows := map[string]composefile.Row{}
	for prefix, table := range map[string][]composefile.Row{"": composefile.TopKeys(), "services.*.": composefile.ServiceKeys()} {
		for _, row := range table {
			for key := range strings.FieldsSeq(row.Keys) {
				if _, twice := rows[prefix+key]; twice {
					t.Errorf("%s has two rows", key)
				}
				rows[prefix+key] = row
			}
		}
	}
	unknown := maps.Clone(rows)
	maps.DeleteFunc(unknown, func(key string, _ composefile.Row) bool { return strings.HasPrefix(key, composefile.SettingsKey) })
	for _, path := range schema.AttributePaths() {
		key := strings.TrimSuffix(strings.ReplaceAll(string(path), ".[]", ""), ".*")
		key = strings.Replace(key, "jobs.*.", "services.*.", 1)
		if !strings.HasSuffix(key, ".per_replica") {
			key = strings.Replace(key, ".pre_start.", ".", 1) // its entries have the keys of services
		}
		delete(unknown, key)
		_, isCovered := rows[key]
		for other, row := range rows {
			coversAll := row.Refused || other == "services.*.develop"
			isCovered = isCovered || coversAll && strings.HasPrefix(key, other+".")
		}
		if !isCovered {
			t.Errorf("keys.go has no row for %s", key)
		}
	}
	if len(unknown) > 0 {
		t.Errorf("the specification lacks %q", slices.Sorted(maps.Keys(unknown)))
	}
}

func TestLoad_namesEachRefusedKeyWithItsFileAndService(t *testing.T) {
	wantError(t, files{
		"compose.yaml": "include: [sub/more.yaml]\nservices: {web: {image: a}, db: {image: a, cpu_quota: 5}}\n" +
			"secrets: {key: {driver: vault, file: x}}",
		"compose.override.yaml": "services: {web: {networks: {default: {link_local_ips: [169.254.0.5]}}}}",
		"sub/more.yaml":         "services: {cache: {image: a, post_start: [{command: x}]}}",
	}, "compose.yaml: service db: cpu_quota: tasks", "compose.override.yaml: service web: networks.",
		"link_local_ips: the swarm assigns",
		"more.yaml: service cache: post_start:", "compose.yaml: secret key: driver:")
}

func TestLoad_namesARefusedKeyOfPreStart(t *testing.T) {
	wantError(t, files{"compose.yaml": "services: {web: {image: a, pre_start: [{command: x, domainname: b}]}}"},
		"service web: pre_start.domainname:")
}

func TestLoad_ignoresServicesOfOtherProfiles(t *testing.T) {
	p, err := composetest.Load(t, files{
		"compose.yaml": "services: {web: {image: a}, debug: {image: a, profiles: [dev], domainname: b}, " +
			"mail: {image: a, profiles: [live]}}",
		".env": "COMPOSE_PROFILES=other, live",
	})
	if err != nil || !slices.Equal(p.ServiceNames(), []string{"mail", "web"}) {
		t.Fatalf("got %v, %v", p, err)
	}
}

func TestLoad_readsFilesAsWindowsSavesThem(t *testing.T) {
	const text = "x-base: &base\r\n  image: ${IMAGE}\r\n\r\nservices:\r\n  web:\r\n    <<: *base\r\n    env_file: web.env\r\n"
	for name, content := range map[string]string{"CRLF": text, "BOM": "\ufeff" + text, "UTF-16": utf16(t, text)} {
		for _, given := range []files{{"compose.yaml": content}, {"compose.yaml": "include: [a.yaml]", "a.yaml": content}} {
			given[".env"], given["web.env"] = "\ufeffIMAGE=nginx\r\n", "\ufeffA=1\r\n"
			p, err := composetest.Load(t, given)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if web := p.Services["web"]; web.Image != "nginx" || web.Environment.ToMapping()["A"] != "1" {
				t.Errorf("%s: got %q and %v", name, web.Image, web.Environment.ToMapping())
			}
		}
	}
}

func TestLoad_readsVariablesInEachFormOrNamesTheCause(t *testing.T) {
	const compose = "services: {web: {image: $B, env_file: web.env}}\n" +
		"jobs: {job: {image: a, env_file: web.env, triggers: {manual: true}}}"
	for _, text := range []string{"# a\rA=x\rB=${A}y\r", utf16(t, "A=x\r\nB=${A}y\r\n")} {
		p, err := composetest.Load(t, files{"compose.yaml": compose, ".env": text, "web.env": text})
		if err != nil {
			t.Fatal(err)
		}
		web, job := p.Services["web"], p.Jobs["job"]
		if web.Image != "xy" || web.Environment.ToMapping()["B"] != "xy" || job.Environment.ToMapping()["B"] != "xy" {
			t.Errorf("%q gives %v and %v", text, web, job)
		}
		included := files{"compose.yaml": "include: [sub/a.yaml]", "sub/a.yaml": compose, "sub/.env": text}
		wantError(t, included, ".env is saved as UTF-16, or has lines that end with CR alone")
	}
	for _, text := range []string{"A=1\nC=2\rB=3\n", "B\x00=\x001\x00"} {
		wantError(t, files{"compose.yaml": compose, ".env": text}, "save it as UTF-8, with LF")
	}
}

// Another result would restart the services that earlier releases have deployed.
func TestLoad_resolvesFilesWithVariablesAsComposeGoDoes(t *testing.T) {
	p, err := composetest.Load(t, files{
		"compose.yaml": "services: {web: {image: a, environment: [OWN=own, TOP, NONE], labels: [A=own], " +
			"env_file: [a, {path: none, required: false}, b], label_file: [a, b]}}",
		".env": "TOP=top\nOTHER=other",
		"a":    "A=1\r\nOWN=a\r\nTOP=a\r\nNONE=a\r\nOTHER\r\nLINES='1\r\n2'\r\n",
		"b":    "B=$A\nA=2\nC=$A $OWN $TOP $NONE",
	})
	if err != nil {
		t.Fatal(err)
	}
	options, err := cli.NewProjectOptions(p.ComposeFiles, cli.WithName("shop"), cli.WithEnvFiles(), cli.WithDotEnv)
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := options.LoadProject(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got, want := p.Services["web"], theirs.Services["web"]; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v, %v",
			got.Environment.ToMapping(), got.Labels, want.Environment.ToMapping(), want.Labels)
	}
}

func TestLoad_limitsSizesAndAliases(t *testing.T) {
	bomb := "x-0: &a0 [a, a, a, a, a, a, a, a, a]\n"
	for i := 1; i < 30; i++ {
		bomb += fmt.Sprintf("x-%d: &a%[1]d [%s]\n", i, strings.Repeat(fmt.Sprintf("*a%d, ", i-1), 9))
	}
	large := strings.Repeat("#", composefile.MaxFileSize+1)
	for content, want := range map[string]string{bomb: "when its aliases", "x-a: &a [*a]": "when its aliases", large: "larger than"} {
		wantError(t, files{"compose.yaml": content}, want)
		wantError(t, files{"compose.yaml": "include: [a.yaml]", "a.yaml": content}, "a.yaml", want)
		wantError(t, files{"compose.yaml": "services: {a: {extends: {file: a.yaml, service: b}}}", "a.yaml": content}, want)
	}
}

func TestBindSource_goesByWhatTheFileSays(t *testing.T) {
	p, err := composetest.Load(t, files{
		"compose.yaml":  "include: [sub/more.yaml]\nservices: {web: {image: a, volumes: ['../up:/a', '/srv:/b/', './c:/c/']}}",
		"sub/more.yaml": "services: {db: {image: a, volumes: ['./d:/a', '/srv:/b']}}",
	})
	if err != nil {
		t.Fatal(err)
	}
	for mount, want := range map[string]bool{"web /a": true, "web /b": false, "web /c": true, "db /a": true, "db /b": false} {
		service, target, _ := strings.Cut(mount, " ")
		if got := !strings.HasPrefix(p.BindSource("services", service, target), "/"); got != want {
			t.Errorf("%s: got %v", mount, got)
		}
	}
}

func FuzzLoad(f *testing.F) {
	f.Add("services: {a: {image: b, ports: ['80:80'], volumes: [./a:/b], env_file: [{path: c}]}}")
	f.Add("x-a: &a {image: b}\nservices: {a: *a, b: !reset null}\n---\ninclude: [{path: [a]}]")
	f.Add("services: [1]\ninclude: 2")
	f.Add("name: ${A:-$B}\nservices: {a: {extends: {file: compose.yaml, service: b}}, b: {image: a, pre_start: [{}], ports: [1-9]}}")
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := composetest.Load(t, files{"compose.yaml": text}); err == nil && p.Name != "shop" {
			t.Errorf("the stack is named %q", p.Name)
		}
	})
}

func TestLoad_namesAMisspelledKey(t *testing.T) {
	wantError(t, files{"compose.yaml": "services: {web: {image: a, environ: [A=1]}}"}, "environ is no key")
}

func TestReadOutline_needsNothingThatServicesUse(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "My Shop")
	if err := os.MkdirAll(filepath.Join(dir, "src"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Chdir(filepath.Join(dir, "src"))
	if _, err := composefile.ReadOutline(t.Context(), composefile.Options{}); !errors.Is(err, composefile.ErrNoProject) {
		t.Errorf("without a file: got %v", err)
	}
	const services = "include: [other.yaml]\nservices: {web: {image: '${IMAGE:?}', env_file: missing}}\n"
	for _, step := range []struct{ file, content, want string }{
		{"compose.yaml", services, "myshop"},
		{"other.yaml", "name: other\n", "myshop"},
		{"compose.override.yaml", "name: shop-${STAGE:-test}\n", "shop-test"},
		{".env", "COMPOSE_PROJECT_NAME=live\n", "live"},
	} {
		if err := os.WriteFile(filepath.Join(dir, step.file), []byte(step.content), 0o644); err != nil {
			t.Fatal(err)
		}
		if got, err := composefile.ReadOutline(t.Context(), composefile.Options{}); got.Name != step.want || err != nil {
			t.Errorf("with %s: got %q, %v; want %q", step.file, got, err, step.want)
		}
	}
}

func TestLoad_namesInvisibleCharactersThatBreakYAML(t *testing.T) {
	wantError(t, files{"compose.yaml": "services:\n\tweb: {image: a}"}, "line 2 is indented with a tab")
	wantError(t, files{"compose.yaml": "services:\n  web:\n    image:\u00a0a\n    user: b"}, "line 3 has a no-break space")
}

func TestLoad_refusesAFolderThatWasSetAside(t *testing.T) {
	const compose = "services: {web: {image: nginx}}"
	for _, below := range []string{".", "docker"} {
		dir := filepath.Join(composetest.Write(t, files{"shop.older-one/" + below + "/compose.yaml": compose}), "shop.older-one")
		t.Chdir(filepath.Join(dir, below))
		if _, err := composefile.Load(t.Context(), composefile.Options{}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(os.Rename(dir, dir+".older-20270101-093502"), os.Mkdir(dir, 0o750)); err != nil {
			t.Fatal(err)
		}
		_, err := composefile.Load(t.Context(), composefile.Options{})
		if err == nil || !strings.Contains(err.Error(), filepath.Join(dir, below)+" for the current") {
			t.Errorf("in %s: got %v, want a refusal that names the current folder", below, err)
		}
	}
}
