package create

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

func TestReadCreate_rejectsInvalidBodies(t *testing.T) {
	c := emptyCreator(t)
	for body, want := range map[string]string{
		`[]`:                                         "invalid JSON",
		`{"Image":1}`:                                "invalid JSON",
		`{"Image":"a","image":"b"}`:                  "image",
		`{"HostConfig":[]}`:                          "invalid JSON",
		`{"HostConfig":{"Binds":"x"}}`:               "invalid JSON",
		`{"HostConfig":{"Mounts":[1]}}`:              "invalid JSON",
		`{"Env":["constraint:rack"]}`:                "One of operator ==, != is expected",
		`{"Env":["reschedule:always"]}`:              "invalid reschedule policy: always",
		`{"Env":["affinity:image==/(/"]}`:            "affinity",
		`{"NetworkingConfig":{"EndpointsConfig":3}}`: "invalid JSON",
	} {
		_, err := c.Parse(t.Context(), Options{Body: []byte(body)}, "")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", body, err, want)
		}
	}
}

func TestReadCreate_keepsUnknownFields(t *testing.T) {
	c := emptyCreator(t)
	r, err := c.Parse(t.Context(), Options{Body: []byte(`{"Image":"a","New":{"x":12345678901234567890},"Env":["A=b","constraint:rack==a"],"HostConfig":{"Binds":["data:/x","/p:/q:ro"],"Newer":1.50}}`)}, "")
	if err != nil {
		t.Fatal(err)
	}
	sent := string(r.body.Bytes())
	for _, want := range []string{
		`"New":{"x":12345678901234567890}`, `"Env":["A=b"]`, `"Binds":["data:/x","/p:/q:ro"],"Newer":1.50`,
		`"com.docker.swarm.constraints":"[\"rack==a\"]"`, `"com.docker.swarm.id":"`,
	} {
		if !strings.Contains(sent, want) {
			t.Errorf("%s\nlacks %s", sent, want)
		}
	}
	if got := r.Constraints; len(got) != 1 || got[0].String() != "rack==a" {
		t.Errorf("constraints %v", got)
	}
}

// emptyCreator returns the Creator of a cluster without engines.
func emptyCreator(t testing.TB) *Creator {
	t.Helper()
	policy, err := placement.NewPolicy("spread", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	c, err := state.New(state.Config{Policy: policy})
	if err != nil {
		t.Fatal(err)
	}
	images := images.New(c, nil)
	return New(c, images, networks.New(c, networks.Config{}), containers.New(c, images, containers.ListRefresh{}), Config{})
}
