//go:build linux

package deploy_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// gatedFile has a service that is healthy once the file open is in a directory of the nodes.
const gatedFile = `
services:
  first:
    image: tiny:1
    command: tiny sleep
    volumes: ["%s:/gate:ro"]
    healthcheck: {test: [CMD, tiny, cat, /gate/open], start_period: 10m, start_interval: 1s}
  second:
    image: tiny:1
    command: tiny sleep
    volumes: ["./app:/app:ro"]
    depends_on: {first: {condition: service_healthy}}
`

func testInterruption(t *testing.T, s *swarm) {
	p := s.newProject(t, "gated")
	gate := filepath.Join(s.Dir, "gate")
	must(t, os.Mkdir(gate, 0o755))
	p.write(t, "compose.yaml", fmt.Sprintf(gatedFile, gate))
	must(t, os.Mkdir(filepath.Join(p.dir, "app"), 0o755))
	p.write(t, "app/__init__.py", "")

	var out strings.Builder
	cmd := p.command(t, p.Exe, "deploy", "--rollback")
	cmd.Stdout, cmd.Stderr = &out, &out
	must(t, cmd.Start())
	eventually(t, func() error {
		if len(p.tasks(t, p.inStack())) == 0 {
			return errors.New("the stack has no tasks")
		}
		return nil
	})
	must(t, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != failed {
		t.Fatalf("the interrupted deploy: %v, want status %d:\n%s", err, failed, &out)
	}
	must(t, contains(out.String(), "interrupted", "the next deploy does the rest"))
	addresses := fmt.Sprint(p.service(t, "gated_second").Endpoint.VirtualIPs)
	if tasks := p.tasks(t, "service=gated_second"); len(tasks) > 0 {
		t.Fatalf("the second service has tasks before its turn: %+v", tasks)
	}
	first := p.running(t, "gated_first")

	must(t, os.WriteFile(filepath.Join(gate, "open"), nil, 0o644))
	must(t, contains(p.deploy(t, succeeded), "keep    service gated_first", "create  service gated_second"))
	must(t, contains(p.docker(t, "config", "ls"), "gated_second-__init__.py"))
	p.wantOutput(t, "gated_second", "here", "echo", "here")
	second := "gated_second.1." + p.running(t, "gated_second")[0]
	if got := p.docker(t, "exec", second, "tiny", "cat", "/app/__init__.py"); got != "" {
		t.Errorf("the copy of an empty file has %q", got)
	}
	wantSame(t, "tasks of the first service", p.running(t, "gated_first"), first)
	if now := fmt.Sprint(p.service(t, "gated_second").Endpoint.VirtualIPs); now != addresses {
		t.Errorf("the second service has the addresses %s, but had %s before its turn", now, addresses)
	}
	p.docker(t, "stack", "rm", p.name)
}

// migrationFile has a job that runs until it is stopped, if its command is sleep.
const migrationFile = `
services:
  migrate: {image: "tiny:1", command: "tiny $MIGRATION", restart: "no", deploy: {mode: replicated-job}}
`

func testTurns(t *testing.T, s *swarm) {
	p := s.newProject(t, "turns")
	p.write(t, "compose.yaml", migrationFile)
	start := func(migration string) (_ *exec.Cmd, waitFor func(string)) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		must(t, err)
		defer log.Close()
		p.env = []string{"MIGRATION=" + migration}
		cmd := p.command(t, p.Exe, "deploy")
		cmd.Stdout, cmd.Stderr = log, log
		must(t, cmd.Start())
		return cmd, func(text string) {
			eventually(t, func() error {
				out, err := os.ReadFile(log.Name())
				return errors.Join(err, contains(string(out), text))
			})
		}
	}
	first, waitFor := start("sleep")
	waitFor("0/1 complete")
	p.waitUntilRunning(t, 1)
	run := p.taskIDs(t)
	second, waitFor := start("env")
	waitFor("Waiting for the deploy that")
	p.docker(t, "service", "update", "--detach", "--label-add", "by=hand", "turns_migrate")
	if first.Wait() == nil {
		t.Fatal("the first deploy has succeeded, although another client has changed its job")
	}
	waitFor("- Labels.by: hand") // in the new plan
	waitFor("waits until job turns_migrate has ended")
	wantSame(t, "runs of the job", p.taskIDs(t), run)
	p.docker(t, "kill", p.docker(t, "ps", "--quiet", "--filter", p.inStack()))
	must(t, second.Wait())
	p.docker(t, "stack", "rm", p.name)
}

// builtFile has a build, for which the plugin runs docker again.
const builtFile = `
services:
  app:
    build:
      dockerfile_inline: |
        FROM tiny:1
        ENV BUILT=yes
    command: tiny sleep
`

func testPlugin(t *testing.T, s *swarm) {
	p := s.newProject(t, "plugin")
	p.write(t, "compose.yaml", builtFile)
	config := t.TempDir()
	must(t, os.Mkdir(filepath.Join(config, "cli-plugins"), 0o755))
	must(t, os.Symlink(s.Exe, filepath.Join(config, "cli-plugins", "docker-skep")))

	p.env = []string{"DOCKER_CONFIG=" + config}
	must(t, contains(p.run(t, wouldChange, p.CLI.Path, "skep", "deploy", "--dry-run"), "create  service plugin_app"))

	// The flag overrides the variable, for the build too.
	p.env = append(p.env, "DOCKER_HOST=unix://"+filepath.Join(s.Dir, "missing.sock"))
	must(t, contains(p.run(t, failed, p.CLI.Path, "skep", "deploy"), "missing.sock"))
	must(t, contains(p.run(t, succeeded, p.CLI.Path, "-H", s.host, "skep", "deploy"), "The stack plugin runs"))
	p.wantOutput(t, "plugin_app", "BUILT=yes", "env")
	p.docker(t, "stack", "rm", p.name)
}
