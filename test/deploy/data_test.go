//go:build linux

package deploy_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// dataFile has paths of a project: one that replicas share, one around it, a missing one, and source that is too large
// for configs.
const dataFile = `
x-tiny: &tiny {image: "tiny:1", command: [tiny, sleep], environment: [RELEASE], deploy: {restart_policy: {delay: 0s}}}
services:
  web: {<<: *tiny, scale: 2, volumes: ["./data/media:/media:z", "./logs:/logs", "./site:/site:ro"]}
  backup: {<<: *tiny, volumes: ["./data:/all:ro", "/:/host:ro"]}
`

func TestDeploy_keepsThePathsOfAProject(t *testing.T) {
	s := newEngines(t, 3)
	s.startSkep(t)
	outside, onNode := s.newDataProject(t, "outside"), s.newDataProject(t, "onnode")
	both := []*project{outside, onNode}

	step(t, "from outside they become volumes", func(t *testing.T) {
		must(t, contains(outside.deploy(t, succeeded), "(./data/media) is new, and gets the files from here"))
		outside.wantNoChange(t)
	})
	step(t, "on a node they are its directories", func(t *testing.T) {
		out := s.shell(t, "n2", `cp -r "$1" /srv && cd /srv/onnode && "$2" deploy -H "$3"`, onNode.dir, s.Exe, s.host)
		must(t, contains(out, "/srv/onnode/data/media is on n2", "/srv/onnode/logs is new, and starts empty on n2"))
	})
	step(t, "services and replicas share them", func(t *testing.T) {
		for _, p := range both {
			p.docker(t, "exec", p.name+"_web.1", "tiny", "write", "/media/photo", "uploaded")
			p.docker(t, "exec", p.name+"_web.1", "tiny", "write", "/logs/log", "logged")
			must(t, p.hasData("first page"))
		}
		must(t, contains(s.shell(t, "n2", "cat /srv/onnode/data/media/photo"), "uploaded"))
	})
	step(t, "a folder that was renamed keeps its data, and gets no second writer", func(t *testing.T) {
		out := s.shell(t, "n2", `mv /srv/onnode /srv/renamed && cd /srv/renamed && ! "$1" deploy -H "$2"`, s.Exe, s.host)
		must(t, contains(out, "which service onnode_web writes to", "skep deploy onnode"))
		out = s.shell(t, "n2", `cd /srv/renamed && "$1" deploy -H "$2" onnode`, s.Exe, s.host)
		must(t, contains(out, "./data/media is now /srv/renamed/data/media"))
		must(t, onNode.hasData("first page"))
	})
	step(t, "they move, and a rollback leaves them there", func(t *testing.T) {
		s.shell(t, "n2", `"$1" volume move -H "$2" --stack onnode n3 && "$1" rollback -H "$2" onnode`, s.Exe, s.host)
		eventually(t, func() error { return onNode.hasData("first page") })
		onNode.docker(t, "exec", "onnode_web.1", "tiny", "write", "/media/later", "after the move")
		must(t, contains(s.shell(t, "n3", "cat /srv/renamed/data/media/later"), "after the move"))
	})
	step(t, "a deploy from another folder finds the data and brings the source", func(t *testing.T) {
		for _, p := range both {
			other := s.newDataProject(t, p.name)
			other.env = []string{"RELEASE=2"}
			other.write(t, "site/page", "second page")
			other.write(t, "data/media/seed", "other")
			must(t, contains(other.deploy(t, succeeded), "WARNING ./data/media"))
			must(t, p.hasData("second page"))
		}
	})
	step(t, "they outlive a power cut of all nodes", func(t *testing.T) {
		must(t, s.Lab.Crash(t.Context(), "n1", "n2", "n3"))
		must(t, s.Lab.Start(t.Context(), "n1", "n2", "n3"))
		for _, n := range s.Nodes {
			must(t, n.Start(t.Context()))
		}
		for _, p := range both {
			eventually(t, func() error { return p.hasData("second page") })
		}
	})
}

func (s *swarm) newDataProject(t *testing.T, name string) *project {
	t.Helper()
	p := s.newProject(t, name)
	for file, content := range map[string]string{
		"compose.yaml": dataFile, "data/media/seed": "seeded", "site/page": "first page", "site/film": strings.Repeat("x", 2<<20),
	} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(p.dir, file)), 0o755))
		p.write(t, file, content)
	}
	return p
}

// hasData returns an error unless the other tasks see what the first replica has written.
func (p *project) hasData(page string) error {
	read := func(task string, files ...string) string {
		out, err := p.CLI.Output(p.host, p.Dir, append([]string{"exec", p.name + "_" + task, "tiny", "cat"}, files...)...)
		return fmt.Sprint(out, err)
	}
	if err := contains(read("backup.1", "/all/media/seed", "/all/media/photo"), "seeded", "uploaded"); err != nil {
		return err
	}
	return contains(read("web.2", "/media/photo", "/logs/log", "/site/page"), "uploaded", "logged", page)
}

// shell runs a script on a machine, and returns its output.
func (s *swarm) shell(t *testing.T, machine, script string, args ...string) string {
	t.Helper()
	out, err := s.Lab.Command(t.Context(), machine, "sh", append([]string{"-c", script, "sh"}, args...)...).CombinedOutput()
	t.Logf("%s on %s:\n%s", script, machine, out)
	must(t, err)
	return string(out)
}
