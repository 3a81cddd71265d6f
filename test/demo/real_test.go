//go:build linux

package demo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// entries is what the demo writes to its site.
const entries = "first-guest\nsecond-guest\n"

func TestDemo_bringsTheSiteBackWithItsDataAfterAPowerCut(t *testing.T) {
	labtest.Skip(t)
	needDocker(t)
	labtest.Program(t, "curl")
	s := newDemoUser(t, true)
	build := exec.Command("go", "build", "-o", filepath.Join(s.tree, "demo", "hello", "hello"), "../../demo/hello")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // static, since the image has no libc
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the site: %v: %s", err, out)
	}
	s.env = append(s.env, "DOCKERD="+os.Getenv("DOCKERD"), "SKEP_LAB_DIR="+filepath.Join(s.tree, "lab"))

	out, err := s.demo("up", "real")
	t.Log(out)
	if err != nil {
		t.Fatal(err)
	}
	lost := find(t, out, `# (n\d) loses its power`)
	checkOutput(t, out, "failover: 15s", "The stack guestbook runs.", entries, "crash "+lost, "The site is back after", entries)

	// The commands at the end of the output must work, and lead to the data on another machine.
	s.env = append(s.env, "DOCKER_HOST="+find(t, out, `export DOCKER_HOST=(\S+)`))
	if page := s.shell(find(t, out, `To reach the site: (.+)`)); page != entries {
		t.Errorf("the site has %q, want %q", page, entries)
	}
	home := strings.TrimSpace(s.shell("docker service ps guestbook_web --filter desired-state=running --format '{{.Node}}'"))
	if home == lost || home == "" {
		t.Errorf("the site runs on %q after the loss of %s", home, lost)
	}

	if out, err := s.demo("down"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, err := os.Stat("/run/netns/" + s.name + "-" + lab.Hub); !os.IsNotExist(err) {
		t.Errorf("the lab's network is left (%v)", err)
	}
}

// find returns the first group of a pattern in the demo's output.
func find(t *testing.T, out, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if match == nil {
		t.Fatalf("the output lacks %q", pattern)
	}
	return match[1]
}

// shell repeats a command in the demo's environment until it succeeds, and returns its output.
func (s *demoUser) shell(script string) string {
	s.t.Helper()
	var out []byte
	labtest.Eventually(s.t, demoTimeout, func() (err error) {
		cmd := exec.CommandContext(s.t.Context(), "sh", "-c", script)
		cmd.Dir = s.tree
		cmd.Env = s.env
		out, err = cmd.Output()
		return err
	})
	return string(out)
}
