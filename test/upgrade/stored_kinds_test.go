//go:build linux

package upgrade_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// storedKind is a kind of data. A release stores it once, and each later version checks it. So do not change what
// store does: add a kind instead.
type storedKind struct {
	name         string
	since        string // the first release that has it, or "" for all
	store, check func(*swarm, *testing.T)
}

// storedKindsOf returns the kinds of data that a release has, in the order in which they are stored and checked.
func storedKindsOf(release string) []storedKind {
	all := []storedKind{
		{"a stack with a volume, a secret, a config and networks", "", (*swarm).storeStack, (*swarm).checkStack},
		{"a user", release020, (*swarm).storeUser, (*swarm).checkUser},
		{"a project with a directory, an anonymous volume and a history", release030, (*swarm).storeProject, (*swarm).checkProject},
		{"a standby and an export", release030, (*swarm).storeCopies, (*swarm).checkCopies},
		{"a snapshot", release040, (*swarm).storeSnapshot, (*swarm).checkSnapshot},
		{"a backup", "", (*swarm).storeBackup, (*swarm).checkBackup},
	}
	return slices.DeleteFunc(all, func(k storedKind) bool { return k.since != "" && isBefore(release, k.since) })
}

// storedStack runs on the worker.
const storedStack = `
version: "3.8"
services:
  db:
    image: stored:1
    command: tiny serve
    hostname: stored
    ports: ["8080:80"]
    networks: [back]
    volumes: ["data:/data", "/run/programs:/bin:ro"]
    secrets: [password]
    configs: [settings]
    deploy: {placement: {constraints: [node.labels.disk==large]}, restart_policy: {delay: 100ms}}
networks: {back: {driver_opts: {encrypted: ""}}}
volumes: {data: }
secrets: {password: {file: %[1]s/password.txt}}
configs: {settings: {file: %[1]s/settings.txt}}
`

func (s *swarm) storeStack(t *testing.T) {
	manager := s.Nodes[0]
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(s.Dir, "stack.yml")
	if err := os.WriteFile(file, fmt.Appendf(nil, storedStack, testdata), 0o600); err != nil {
		t.Fatal(err)
	}
	s.DockerAt(t, manager.DaemonHost, "node", "update", "--label-add", "disk=large", "n2")
	s.DockerAt(t, manager.DaemonHost, "stack", "deploy", "--detach", "--resolve-image=never", "-c", file, "shop")
	s.write(t, "shop_db.1", "/data/row", "a row")
}

func (s *swarm) checkStack(t *testing.T) {
	manager := s.Nodes[0]
	s.waitForFiles(t, manager, "shop_db.1", "a row\na password\nthe settings", "/data/row", "/run/secrets/password", "/settings")
	s.waitForRecord(t, "shop_data", "n2")
	// The request crosses the ingress network to the other node.
	s.waitForOutput(t, "hello from stored", s.tiny, "get", "http://"+manager.Addr.String()+":8080/")
	s.DockerAt(t, manager.DaemonHost, "service", "update", "--detach", "--no-resolve-image", "--secret-add", s.newSecret(t), "shop_db")
	s.waitForFiles(t, manager, "shop_db.1", "a row\nsecret-1", "/data/row", "/run/secrets/secret-1")
}

func (s *swarm) storeUser(t *testing.T) {
	// Only a user without a certificate never expires.
	s.command(t, s.released, "user", "add", "ci", "--role", "deployer", "--stack", "shop", "--uid", "1234")
}

func (s *swarm) checkUser(t *testing.T) {
	s.waitForOutput(t, `ci +deployer .*shop`, s.new, "user", "ls", "--host", s.Nodes[0].DaemonHost)
}

// storedProject is in a directory of the manager, to which release 0.3.0 pins it.
const storedProject = `
services:
  app:
    image: "stored:1"
    command: [tiny, sleep]
    network_mode: bridge
    volumes: ["./data:/data", /anonymous, "/run/programs:/bin:ro"]
    deploy: {labels: {release: "%d"}, restart_policy: {delay: 100ms}}
`

func (s *swarm) storeProject(t *testing.T) {
	for release := range 2 {
		const write = `mkdir -p /srv/site && echo "$0" >/srv/site/compose.yaml`
		s.skep(t, s.Nodes[0].Name, "sh", "-c", write, fmt.Sprintf(storedProject, release+1))
		s.deployProject(t, s.released)
	}
	s.write(t, "site_app.1", "/data/upload", "an upload")
	s.write(t, "site_app.1", "/anonymous/session", "a session")
	s.waitForRecord(t, "/srv/site/data", "n1")
}

func (s *swarm) checkProject(t *testing.T) {
	manager := s.Nodes[0]
	check := func(release string) {
		t.Helper()
		s.waitForFiles(t, manager, "site_app.1", "an upload\na session", "/data/upload", "/anonymous/session")
		s.waitForRecord(t, "/srv/site/data", "n1")
		const format = `{{index .Spec.Labels "release"}} {{with .Spec.TaskTemplate.Placement}}{{len .Constraints}}{{else}}0{{end}} constraints`
		s.waitForOutput(t, "^"+release+" 0 constraints$", s.CLI.Path, "-H", manager.DaemonHost, "service", "inspect", "--format", format, "site_app")
	}
	check("2")
	s.command(t, s.new, "rollback", "--yes", "--to", "1", "site")
	check("1")
}

const storedExport = "/srv/export.tar"

func (s *swarm) storeCopies(t *testing.T) {
	manager := s.Nodes[0]
	s.DockerAt(t, manager.DaemonHost, "service", "create", "--detach", "--no-resolve-image", "--name", "files", "--restart-delay", "100ms",
		"--constraint", "node.hostname==n3", "--mount", "src=files,dst=/data",
		"--mount", "type=bind,src=/run/programs,dst=/bin,readonly", storedImage, "tiny", "sleep")
	s.write(t, "files.1", "/data/file", "exported")
	s.skep(t, manager.Name, "sh", "-c", `"$0" volume export --host "$1" files >"$2"`, s.released, manager.DaemonHost, storedExport)
	s.write(t, "files.1", "/data/file", "in the standby")
	s.DockerAt(t, manager.DaemonHost, "service", "update", "--detach", "--no-resolve-image", "--constraint-rm", "node.hostname==n3",
		"--label-add", "skep.standby=1h", "files")
	s.waitForStandby(t, "files")
}

func (s *swarm) checkCopies(t *testing.T) {
	manager := s.Nodes[0]
	s.waitForOutput(t, "", s.new, "volume", "failover", "--yes", "--host", manager.DaemonHost, "files")
	s.waitForFiles(t, manager, "files.1", "in the standby", "/data/file")

	s.DockerAt(t, manager.DaemonHost, "service", "scale", "--detach", "files=0")
	s.waitForOutput(t, "", "sh", "-c", `"$0" volume import --yes --host "$1" files <"$2"`, s.new, manager.DaemonHost, storedExport)
	s.DockerAt(t, manager.DaemonHost, "service", "scale", "--detach", "files=1")
	s.waitForFiles(t, manager, "files.1", "exported", "/data/file")
}

// storedRepository is a link on each machine to one directory of the image.
const storedRepository = "/run/repository"

func (s *swarm) storeSnapshot(t *testing.T) {
	manager := s.Nodes[0]
	s.skep(t, manager.Name, "env", "RESTIC_PASSWORD=secret", s.released, "snapshot", "setup", "--host", manager.DaemonHost,
		"--keep", "all", storedRepository)
}

// checkSnapshot restores the oldest snapshot: the schedule is overdue, so the new version has made another one.
func (s *swarm) checkSnapshot(t *testing.T) {
	labtest.Program(t, "restic")
	manager := s.Nodes[0]
	var all []snapshot.Summary
	list := s.skep(t, manager.Name, s.new, "snapshot", "ls", "--json", "--host", manager.DaemonHost, "shop")
	if err := json.Unmarshal([]byte(list), &all); err != nil || len(all) == 0 {
		t.Fatalf("the snapshots are %s: %v", list, err)
	}
	s.write(t, "shop_db.1", "/data/row", "a later row")
	s.command(t, s.new, "snapshot", "restore", "--yes", all[0].ID)
	s.waitForFiles(t, manager, "shop_db.1", "a row\na password", "/data/row", "/run/secrets/password")
}

const (
	storedBackup    = "/srv/swarm.backup"
	storedBackupKey = "/srv/swarm.key"
)

func (s *swarm) storeBackup(t *testing.T) {
	manager := s.Nodes[0]
	s.skep(t, manager.Name, "cp", s.key, storedBackupKey)
	s.skep(t, manager.Name, s.released, "backup", "--state-dir", storedStateDir, "--key-file", storedBackupKey, storedBackup)
}

func (s *swarm) checkBackup(t *testing.T) {
	manager := s.Nodes[0]
	manager.Daemon.Stop(t)
	const dir = "/srv/restored"
	s.skep(t, manager.Name, s.new, "restore", "--state-dir", dir, "--key-file", storedBackupKey,
		"--advertise-addr", manager.Addr.String(), storedBackup)
	manager.UseStateDir(dir)
	must(t, manager.Start(t.Context()))
	s.waitForOutput(t, "shop_db", s.CLI.Path, "-H", manager.DaemonHost, "service", "ls")
	s.DockerAt(t, manager.DaemonHost, "service", "create", "--detach", "--no-resolve-image", "--name", "after",
		"--constraint", "node.role==manager", "--secret", "shop_password", image, "tiny", "sleep")
	s.waitForFiles(t, manager, "after.1", "a password", "/run/secrets/shop_password")
}

// write writes a file in a task, as soon as the task runs.
func (s *swarm) write(t *testing.T, task, path, text string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		_, err := s.TryDocker(s.Nodes[0].DaemonHost, "exec", task, "tiny", "write", path, text)
		return err
	})
}

// command runs a command of skep against the first node.
func (s *swarm) command(t *testing.T, exe string, args ...string) {
	t.Helper()
	t.Log(s.skep(t, s.Nodes[0].Name, exe, append(args, "--host", s.Nodes[0].DaemonHost)...))
}

// waitForOutput repeats a program on the first node until it succeeds, and its output matches a regular expression.
func (s *swarm) waitForOutput(t *testing.T, pattern, program string, args ...string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		got, err := s.trySkep(s.Nodes[0].Name, program, args...)
		if err != nil {
			return err
		}
		if !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%s printed %q, want %q", strings.Join(args, " "), got, pattern)
		}
		return nil
	})
}

// waitForStandby waits until a volume has a complete standby.
func (s *swarm) waitForStandby(t *testing.T, volume string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		var all []volumestatus.Volume
		if err := labtest.Get(s.Nodes[0].DaemonHost, volumestatus.Path+"?size=false", &all); err != nil {
			return err
		}
		for _, v := range all {
			if v.Name == volume && v.Standby != nil && !v.Standby.Time.IsZero() {
				return nil
			}
		}
		return fmt.Errorf("the volumes are %+v, want %s with a standby", all, volume)
	})
}

func (s *swarm) deployProject(t *testing.T, exe string) {
	t.Helper()
	s.command(t, exe, "deploy", "-f", "/srv/site/compose.yaml", "site")
}
