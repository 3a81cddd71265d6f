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
	deploy(fmt.Sprintf(releaseApp+releaseJob, 2, "echo 2"))
	waitForApp("Shutdown")
	w.docker(cli, "stack", "rm", "release").ok(t)
}
