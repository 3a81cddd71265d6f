//go:build linux

package deploy_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/registry"
)

// releasesFile has an image of each kind: a build, one that is built again under its name, and one whose tag moves.
const releasesFile = `x-app: &app
  command: [tiny, sleep, 1h]
  stop_grace_period: 1s
  deploy: {update_config: {monitor: 1s}, labels: ["round=${ROUND:-none}"]}
services:
  migrate: {image: "tiny:1", pull_policy: never, command: [tiny, $MIGRATION], environment: [RELEASE]}
  web:
    <<: *app
    build: .
    environment: [RELEASE]
    secrets: [password]
    depends_on: {migrate: {condition: service_completed_successfully}}
  local: {<<: *app, image: "local:1"}
  pulled: {<<: *app, image: $HOST/pulled:1}
  extra: {<<: *app, image: "tiny:1", pull_policy: never, networks: [extra]}
networks: {extra: }
secrets: {password: {environment: PASSWORD}}
`

// releases is the project of releasesFile.
type releases struct{ *project }

// TestDeploy_goesBackToEarlierDeploys has a swarm of its own, since it prunes images.
func TestDeploy_goesBackToEarlierDeploys(t *testing.T) {
	s := newEngines(t, 2)
	s.startSkep(t)
	p := releases{s.newProject(t, "app")}
	p.write(t, "compose.yaml", releasesFile)
	p.write(t, ".dockerignore", "compose.yaml")

	step(t, "each deploy with changes is in the history", p.testHistory)
	step(t, "two rollbacks after prunes bring back the first release", p.testTwoRollbacks)
	step(t, "a failed migration does not hold a rollback back", p.testFailedMigration)
	step(t, "what a user has removed is refused", p.testRemoved)
	step(t, "what has left the history is cleaned up", p.testCleanup)
}

// release changes all images, a variable and the secret.
func (p releases) release(t *testing.T, name string) {
	t.Helper()
	p.env = []string{"HOST=" + registry.Host, "MIGRATION=env", "RELEASE=" + name, "PASSWORD=password " + name}
	p.push(t, "pulled", name)
	p.write(t, "Dockerfile", "FROM tiny:1\nLABEL release="+name)
	p.docker(t, "build", "--tag", "local:1", "--label", "local="+name, p.dir)
}

func (p releases) wantRelease(t *testing.T, name string) {
	t.Helper()
	for _, service := range []string{"app_web", "app_local", "app_pulled"} {
		container := service + ".1." + p.running(t, service)[0]
		if got := p.docker(t, "inspect", "--format", "{{.Config.Labels.release}}", container); got != name {
			t.Errorf("%s runs the release %q, want %s", service, got, name)
		}
	}
	p.wantOutput(t, "app_web", "RELEASE="+name, "env")
	p.wantOutput(t, "app_web", "password "+name, "cat", "/run/secrets/password")
}

// rollBack runs in a directory without files.
func (p releases) rollBack(t *testing.T, status int, flags ...string) string {
	t.Helper()
	elsewhere := &project{swarm: p.swarm, dir: t.TempDir()}
	return elsewhere.run(t, status, p.Exe, append([]string{"rollback", p.name}, flags...)...)
}

// outcomes returns the history in short, such as "[{2 failed} {1 ok}]".
func (p releases) outcomes(t *testing.T) string {
	t.Helper()
	var all []struct {
		Number  int
		Outcome string
	}
	must(t, json.Unmarshal([]byte(p.run(t, succeeded, p.Exe, "history", "--json")), &all))
	return fmt.Sprint(all)
}

func (p releases) testHistory(t *testing.T) {
	p.release(t, "one")
	p.deploy(t, succeeded, withLogin)
	must(t, contains(p.rollBack(t, failed), "no earlier deploy"))
	p.edit(t, "compose.yaml", "  extra: {<<", "  # extra: {<<")
	for _, name := range []string{"two", "three"} {
		p.release(t, name)
		p.deploy(t, succeeded, withLogin, "--prune")
	}
	p.deploy(t, succeeded, withLogin, "--prune")
	must(t, contains(p.outcomes(t), "[{3 ok} {2 ok} {1 ok}]"))
	out := p.run(t, succeeded, p.Exe, "history")
	must(t, contains(out, "uid 0", "update app_web (app-web:skep-", "Env, Secrets)", "remove app_extra", "returns to deploy 2"))
	if strings.Contains(out, "three") {
		t.Error("the history has the value of a variable or secret")
	}
}

func (p releases) testTwoRollbacks(t *testing.T) {
	migrations := p.taskIDs(t, "service=app_migrate")
	p.docker(t, "system", "prune", "--all", "--force")
	_, err := p.CLI.Output("unix://"+p.Dir+"/n2.sock", p.Dir, "system", "prune", "--all", "--force")
	must(t, err)

	must(t, contains(p.rollBack(t, wouldChange, "--dry-run"), "back to deploy 2", "data does not go back"))
	p.rollBack(t, succeeded)
	p.wantRelease(t, "two")
	must(t, contains(p.rollBack(t, succeeded), "back to deploy 1", "create  service app_extra"))
	p.wantRelease(t, "one")
	wantSame(t, "runs of the migration", p.taskIDs(t, "service=app_migrate"), migrations)
	must(t, contains(p.rollBack(t, failed), "no earlier deploy"))
	must(t, contains(p.rollBack(t, succeeded, "--to", "1", "--dry-run"), "Nothing to change"))
}

func (p releases) testFailedMigration(t *testing.T) {
	p.env = append(p.env, "MIGRATION=unknown")
	p.deploy(t, failed, withLogin)
	must(t, contains(p.rollBack(t, failed, "--to", "6"), "has not succeeded (failed)"))
	must(t, contains(p.rollBack(t, succeeded, "--to", "2"), "app_web no longer waits", "app_extra is not part of deploy 2"))
	p.wantRelease(t, "two")
	must(t, contains(p.outcomes(t), "[{7 ok} {6 failed} {5 ok} {4 ok} {3 ok} {2 ok}]"))
}

func (p releases) testRemoved(t *testing.T) {
	p.docker(t, "secret", "rm", "app_password.v3")
	p.docker(t, "container", "prune", "--force")
	p.docker(t, "rmi", "--force", "local:1")
	must(t, contains(p.rollBack(t, failed, "--to", "3"), "secret app_password.v3 was removed", "local:1 of deploy 3 was removed"))
}

func (p releases) testCleanup(t *testing.T) {
	p.release(t, "two")
	p.deploy(t, succeeded, withLogin, "--prune")
	must(t, contains(p.docker(t, "network", "ls"), "app_extra"))
	for round := range 4 {
		p.env = append(p.env, fmt.Sprint("ROUND=", round))
		p.deploy(t, succeeded, withLogin, "--prune")
	}
	objects := p.docker(t, "network", "ls") + p.docker(t, "secret", "ls", "--format", "{{.Name}};")
	if strings.Contains(objects, "app_extra") || strings.Contains(objects, "app_password;") {
		t.Errorf("left over:\n%s", objects)
	}
	p.docker(t, "stack", "rm", p.name)
	var left struct{ Deploys []any }
	must(t, labtest.Get(p.host, "/skep/stacks/app/deploys", &left))
	if len(left.Deploys) > 0 {
		t.Errorf("the removed stack has the history %v", left.Deploys)
	}
}
