//go:build linux

package swarm_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

// The application becomes healthy only if it finds itself by name, like the member of a cluster.
const (
	releaseApp = `version: "3.9"
networks: {default: {driver_opts: {skep.carrier: skep}}}
services:
  app:
    image: tiny:1
    command: tiny serve
    environment: [RELEASE=%d]
    healthcheck: {test: [CMD, tiny, get, "http://tasks.app/"], interval: 500ms, retries: 100}
    deploy:
      labels: [skep.after=migrate, skep.drain=0]
      restart_policy: {delay: 1s}
      placement: {constraints: [node.role==manager]}
`
	releaseJob = `  migrate:
    image: tiny:1
    command: tiny %s
    deploy: {mode: replicated-job, placement: {constraints: [node.role==manager]}}
`
)

// release deploys new versions of an application and of the job that it waits for.
func (w serviceTest) release(t *testing.T, cli labtest.CLI) {
	if strings.HasPrefix(cli.Version, "20.") {
		t.Skip("docker stack deploy 20.10 has no jobs")
	}
	file := filepath.Join(t.TempDir(), "stack.yml")
	deploy := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		w.docker(cli, "stack", "deploy", "--resolve-image", "never", "-c", file, "release").ok(t)
	}
	waitForApp := func(text string) {
		t.Helper()
		eventually(t, func() error {
			r := w.docker(cli, "service", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", "release_app")
			if !strings.Contains(r.out, text) {
				return errors.New(r.String())
			}
			return nil
		})
	}
	deploy(fmt.Sprintf(releaseApp+releaseJob, 1, "echo 1"))
	waitForApp("Running")

	// To the swarm, this is a client that is slow to send the job.
	deploy(fmt.Sprintf(releaseApp, 2))
	time.Sleep(3 * time.Second) // longer than the wait for clients that are not recognized
	waitForApp("waits for the rest of the stack")
	deploy(fmt.Sprintf(releaseApp+releaseJob, 2, "sleep"))
	waitForApp("waits for job release_migrate to complete")

	// The previous version comes back after a crash, although the job has not completed.
	running := func() string {
		filters := []string{"--filter", "name=release_app", "--filter", "health=healthy"}
		return strings.TrimSpace(w.docker(cli, append([]string{"ps", "--quiet"}, filters...)...).out)
	}
	crashed := running()
	w.docker(cli, "kill", crashed).ok(t)
	eventually(t, func() error {
		id := running()
		env := w.docker(cli, "inspect", "--format", "{{.Config.Env}}", id)
		if id == crashed || !strings.Contains(env.out, "RELEASE=1") {
			return errors.New(env.String())
		}
		return nil
	})
	deploy(fmt.Sprintf(releaseApp+releaseJob, 2, "echo 2"))
	eventually(t, func() error {
		env := w.docker(cli, "inspect", "--format", "{{.Config.Env}}", running())
		if !strings.Contains(env.out, "RELEASE=2") {
			return errors.New(env.String())
		}
		return nil
	})
	w.docker(cli, "stack", "rm", "release").ok(t)
}
