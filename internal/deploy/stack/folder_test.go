package stack_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
)

// upload returns the stack of a folder, or its refusal.
func upload(t *testing.T, files map[string]string, variables string) string {
	folder := composefile.Folder{Name: "Shop", Files: map[string]composefile.File{}}
	for name, text := range files {
		folder.Files[name] = composefile.File{Data: []byte(text)}
	}
	return outcomeOf(composefile.LoadPasted(t.Context(), composefile.Pasted{Folder: folder, Variables: variables}))
}

func TestFolder_isTheSameAsOnADisk(t *testing.T) {
	files := map[string]string{
		"compose.yaml":          "include: [db/db.yaml]\n" + web + "    env_file: .env\n    volumes: ['./site:/site:ro']",
		"compose.override.yaml": "services: {web: {image: 'web:$TAG'}}",
		"db/db.yaml": "name: other\nsecrets: {key: {file: key}}\nvolumes: {data: }\nservices: {db: {image: db, " +
			"env_file: vars, label_file: ../vars, secrets: [key], volumes: ['./init.sql:/init.sql:ro', 'data:/data']}}",
		".env": "TAG=2", "vars": "A=top", "db/vars": "A=db$TAG", "db/key": "sesame", "db/init.sql": "select",
		"site/a/index.html": "hello",
	}
	want := outcomeOf(composetest.Load(t, files))
	if got := upload(t, files, ""); got != want || strings.HasPrefix(got, "refused") {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := upload(t, files, "TAG=3"); !strings.Contains(got, "web:3") || !strings.Contains(got, "TAG=3") {
		t.Errorf("with a variable of the form, got %s", got)
	}
}

func TestFolder_readsNothingOutsideOfIt(t *testing.T) {
	dir := plantCanaries(t)
	t.Chdir(dir)
	for _, prefix := range []string{"./", dir + "/", "../" + filepath.Base(dir) + "/", "~/../"} {
		for _, keys := range []string{
			"    env_file: %svars", "    label_file: %svars", "include: [%sother.yaml]",
			"    secrets: [s]\nsecrets: {s: {file: %svars}}", "    extends: {file: %sother.yaml, service: base}",
			"    build: %s",
		} {
			compose := web + fmt.Sprintf(keys, prefix)
			got := upload(t, map[string]string{"compose.yaml": "include: [a.yaml]", "a.yaml": compose}, "")
			if !strings.Contains(got, "the form") || strings.Contains(got, canary) {
				t.Errorf("%s\ngives %s", compose, got)
			}
		}
	}
}

func TestFolder_namesWhatItCannotHave(t *testing.T) {
	const include = "include: [a/a.yaml]\n"
	for want, files := range map[string]map[string]string{
		"has no compose.yaml":   {"other.yaml": web},
		"is no path":            {"../compose.yaml": web},
		"more than 8 MiB":       {"large": strings.Repeat("x", composefile.MaxFolderSize+1)},
		"has a .env of its own": {"compose.yaml": include, "a/a.yaml": web, "a/.env": ""},
		"several directories":   {"compose.yaml": include + web, "a/a.yaml": web + "    env_file: vars"},
		"can have only paths":   {"compose.yaml": "include: [{path: a.yaml, env_file: vars}]"},
		"other.yaml: line 4:":   {".env": "COMPOSE_FILE=other.yaml", "other.yaml": web + "    domainname: a"},
	} {
		if got := upload(t, files, ""); !strings.Contains(got, want) {
			t.Errorf("got %.200s, want %s", got, want)
		}
	}
}
