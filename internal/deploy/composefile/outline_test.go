package composefile_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
)

// The names are those that docker compose config prints.
func TestReadOutlineAndLoad_selectTheProjectThatComposeDoes(t *testing.T) {
	const services = "services: {web: {image: a}}"
	t.Chdir(composetest.Write(t, files{
		"compose.yaml": "name: shop\n" + services, "blog.yaml": "name: blog\n" + services, "wiki/compose.yaml": services,
		".env": "COMPOSE_PROJECT_NAME=live", "a.env": "COMPOSE_PROJECT_NAME=a", "b.env": "COMPOSE_PROJECT_NAME=b",
		"blog.env": "COMPOSE_FILE=blog.yaml",
	}))
	for _, tc := range []struct{ environ, envFile, directory, want string }{
		{want: "live"},
		{environ: "COMPOSE_ENV_FILES=", want: "live"},
		{environ: "COMPOSE_ENV_FILES=a.env", want: "a"},
		{environ: "COMPOSE_ENV_FILES=a.env,b.env", want: "b"},
		{environ: "COMPOSE_ENV_FILES=a.env,,b.env,", want: "b"},
		{environ: "COMPOSE_ENV_FILES=blog.env", want: "blog"},
		{environ: "COMPOSE_ENV_FILES=a.env", envFile: "b.env", want: "b"},
		{environ: "COMPOSE_ENV_FILES=a.env COMPOSE_PROJECT_NAME=c", want: "c"},
		{directory: "wiki", want: "wiki"},
		{environ: "COMPOSE_ENV_FILES=a.env", directory: "wiki", want: "a"},
	} {
		o := composefile.Options{Environ: strings.Fields(tc.environ), EnvFiles: strings.Fields(tc.envFile), Directory: tc.directory}
		if got, err := composefile.ReadOutline(t.Context(), o); err != nil || got.Name != tc.want {
			t.Errorf("%+v: the outline has %q, %v", tc, got.Name, err)
		}
		if got, err := composefile.Load(t.Context(), o); err != nil || got.Name != tc.want {
			t.Errorf("%+v: the project differs, or %v", tc, err)
		}
	}
}

func TestReadOutline_knowsVolumesAndProfilesAfterOverrides(t *testing.T) {
	t.Chdir(composetest.Write(t, files{
		"compose.yaml": `name: shop
services: {web: {}, debug: {profiles: [a, "${B:-b}"]}, mail: {profiles: [c]}, cache: {profiles: [c]}}
volumes: {data: , old: {external: true}, named: {name: "${COMPOSE_PROJECT_NAME}-x"}}`,
		"compose.override.yaml": "services: {cache: {profiles: !reset []}}\nvolumes: {named: }",
	}))
	got, err := composefile.ReadOutline(t.Context(), composefile.Options{Environ: []string{"COMPOSE_PROFILES=x, b"}})
	volumes := map[string]string{"data": "shop_data", "old": "old", "named": "shop-x"}
	if err != nil || !maps.Equal(got.Volumes, volumes) || strings.Join(got.Inactive, " ") != "mail" {
		t.Errorf("got %+v, %v", got, err)
	}
}
