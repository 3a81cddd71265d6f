//go:build linux

package virtualengine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// withOtherStore adds the machine n4, whose engine uses the other image store,
// and starts a manager of all four engines.
func (u *user) withOtherStore() *user {
	u.t.Helper()
	s := u.testEnv
	containerd := strings.Contains(u.onEngine("n1").output("info", "-f", "{{.DriverStatus}}"), "io.containerd.snapshotter")
	flags := []string{"--insecure-registry", registryHost, fmt.Sprint("--feature=containerd-snapshotter=", !containerd)}
	other, err := lab.New(lab.Config{Name: s.LabName, Dir: s.lab.Dir(), Exe: s.Skep, Dockerd: labtest.Engine(u.t, "28"), DockerdFlags: flags})
	if err == nil {
		u.t.Cleanup(func() {
			if err := s.lab.Down(context.WithoutCancel(u.t.Context()), "n4"); err != nil {
				u.t.Error(err)
			}
		})
		err = other.Up(u.t.Context(), machines+1)
	}
	if err != nil {
		u.t.Fatal(err)
	}
	m, err := s.startManager("stores")
	if err != nil {
		u.t.Fatal(err)
	}
	u.t.Cleanup(func() {
		if err := m.stop(); err != nil {
			u.t.Error(err)
		}
	})
	if _, err := s.waitEngines(m, machines+1); err != nil {
		u.t.Fatal(err)
	}
	return u.withManager(m)
}

// Engines identify images by the digest of the configuration or, with
// containerd's image store, by that of the manifest, which looks like a registry
// digest.
func TestImage_ofDifferentStores(t *testing.T) {
	u := newUser(t).withOtherStore()
	u.startRegistry()
	made := func(by string) string {
		return u.buildContext("FROM scratch\nCOPY tiny /bin/tiny\nENV PATH=/bin\nRUN [\"tiny\",\"write\",\"/by\",\"" + by + "\"]\n")
	}
	app := registryHost + "/app:1"
	u.onEngine("n1").docker("build", "-q", "-t", app, made("a stranger")).ok()
	u.eventually(commandTimeout, func() error { // until the registry is listening
		if r := u.onEngine("n1").docker("push", app); r.code != 0 {
			return errors.New(r.String())
		}
		return nil
	})
	u.onEngine("n1").docker("rmi", app).ok()

	for home, other := range map[string]string{"n1": "n4", "n4": "n1"} {
		u.sub("an image built on "+home+" runs everywhere, and never a registry's in its place", func(u *user) {
			u.docker("build", "-q", "-t", app, "--build-arg", "constraint:node=="+home, made("me")).ok()
			equal(u.t, "node", u.nodeOf(u.run(app, "tiny", "sleep")), home)
			id := u.output("image", "inspect", "-f", "{{.Id}}", app)
			for _, name := range []string{app, id} {
				u.docker("run", "--rm", "-e", "constraint:node=="+other, name, "tiny", "cat", "/by").ok().wantStdout("me\n")
			}
			u.docker("rmi", "-f", app).ok()
		})
	}
	u.sub("a name means the image that was built last, also from the cache", func(u *user) {
		for _, home := range []string{"n1", "n4", "n1"} {
			u.docker("build", "-q", "-t", "last", "--build-arg", "constraint:node=="+home, made(home)).ok()
			id := u.onEngine(home).output("image", "inspect", "-f", "{{.Id}}", "last")
			equal(u.t, "listed", u.output("images", "-q", "--no-trunc", "last"), id)
			other := map[string]string{"n1": "n4", "n4": "n1"}[home]
			u.docker("run", "--rm", "-e", "constraint:node=="+other, "last", "tiny", "cat", "/by").ok().wantStdout(home + "\n")
		}
		u.docker("rmi", "-f", "last").ok()
	})
	u.sub("another tag in its repository refers to the same image", func(u *user) {
		u.onEngine("n2").docker("pull", "-q", app).ok()
		u.onEngine("n2").docker("tag", app, registryHost+"/app:mine").ok()
		u.eventually(detectionTimeout, func() error {
			if r := u.docker("image", "inspect", registryHost+"/app:mine"); r.code != 0 {
				return errors.New(r.String())
			}
			return nil
		})
		for _, node := range []string{"n1", "n4"} {
			u.docker("run", "--rm", "-e", "constraint:node=="+node, registryHost+"/app:mine", "tiny", "cat", "/by").ok().wantStdout("a stranger\n")
		}
	})
	u.sub("one image is one line, and its ID means it on all nodes", func(u *user) {
		u.docker("pull", "-q", app).ok()
		id := u.output("images", "-q", "--no-trunc", app)
		u.docker("tag", id, "again:1").ok()
		sameList(u.t, "nodes", u.nodesWith("again:1"), []string{"n1", "n2", "n3", "n4"})
		u.docker("rmi", "-f", id).ok()
		sameList(u.t, "nodes", u.nodesWith("again:1"), nil)
	})
}
