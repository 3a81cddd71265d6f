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

func TestContext_becomesCurrentAndKeepsTheRestOfTheConfiguration(t *testing.T) {
	h := newHome(t)
	h.write("dotfiles/docker.json", `{"currentContext": "desktop", "auths": {"example.com": {"auth": "login"}}}`)
	linked := filepath.Join(h.dir, "dotfiles", "docker.json")
	if err := os.Symlink(linked, filepath.Join(h.dir, "config.json")); err != nil {
		t.Fatal(err)
	}
	c, err := h.readContext("skep")
	if err != nil {
		t.Fatal(err)
	}
	c.Host = "ssh://root@n1"
	c.Description = "a swarm"
	if err := c.Save(); err != nil {
		t.Fatal(err)
	}
	if err := c.Use(); err != nil {
		t.Fatal(err)
	}

	endpoint, err := h.find(Options{}, nil)
	if err != nil || endpoint.Context != "skep" || endpoint.Host != c.Host {
		t.Errorf("the current endpoint is %+v, with the error %v", endpoint, err)
	}
	again, err := h.readContext("skep")
	if err != nil || *again != *c {
		t.Errorf("the saved context is %+v, with the error %v", again, err)
	}
	config, err := os.ReadFile(linked)
	if err != nil || !strings.Contains(string(config), `"auth": "login"`) || strings.Contains(string(config), "desktop") {
		t.Errorf("the linked configuration is %s, with the error %v", config, err)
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
