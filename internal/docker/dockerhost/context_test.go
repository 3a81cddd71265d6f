package dockerhost

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func (h home) readContext(name string) (*Context, error) {
	return ReadContext(name, func(variable string) string { return map[string]string{"DOCKER_CONFIG": h.dir}[variable] })
}

func TestContext_isFoundAfterItIsSaved(t *testing.T) {
	h := newHome(t)
	c, err := h.readContext("prod")
	if err != nil {
		t.Fatal(err)
	}
	c.Host = "ssh://root@n1"
	c.Description = SwarmDescription + "1"
	if err := c.Save(); err != nil {
		t.Fatal(err)
	}

	endpoint, err := h.find(Options{}, nil)
	if err != nil || endpoint.Context != "prod" || endpoint.Host != c.Host {
		t.Errorf("the endpoint is %+v, with the error %v", endpoint, err)
	}
	again, err := h.readContext("prod")
	if err != nil || *again != *c {
		t.Errorf("the saved context is %+v, with the error %v", again, err)
	}
	if _, err := os.Stat(filepath.Join(h.dir, "config.json")); err == nil {
		t.Error("docker's configuration was written")
	}
}

func TestReadContext_refusesWhatCouldNotBeSavedLater(t *testing.T) {
	h := newHome(t)
	for _, name := range []string{"", "default", "../skep", "my swarm"} {
		if _, err := h.readContext(name); err == nil {
			t.Errorf("it accepts the name %q", name)
		}
	}
	h.write("config.json", "{broken")
	_, err := h.readContext("skep")
	if err == nil || !strings.Contains(err.Error(), "config.json") {
		t.Errorf("a broken configuration gives the error %v", err)
	}
}
