//go:build linux

package users_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/users/usertest"
)

// shopFile has an unpublished database on the second node. Each release has another image under the same name.
const shopFile = `services:
  db:
    image: database:1
    pull_policy: never
    command: /start
    volumes: [data:/data]
    healthcheck: {test: [CMD, %s/psql, -h, 127.0.0.1, -U, postgres, -c, select 1], interval: 1s}
    deploy: {placement: {constraints: [node.hostname==n2]}}
  web:
    image: web:latest
    pull_policy: never
    command: [/bin/tiny, tick, 500ms]
    secrets: [key]
    deploy: {replicas: 2}
%s
volumes: {data: }
secrets: {key: {file: key}}
`

// shop is a project on the machine of a deployer, which is no node.
type shop struct {
	*swarm
	deployer *usertest.User
	dir      string
	psql     string
}

func TestDailyWork_ofADeployerOutsideTheNodes(t *testing.T) {
	t.Parallel()
	p := shop{swarm: newSwarm(t), dir: filepath.Join(t.TempDir(), "shop"), psql: programs.PostgresDir(t) + "/psql"}
	must(t, os.Mkdir(p.dir, 0o755))
	p.deployer = p.n1.admin.Add(t, "ci", "--role", "deployer", "--stack", "shop")
	must(t, p.Lab.Load(t.Context(), labtest.ImageTar(t, "database:1", programs.PostgresFiles(t)), "n2"))

	p.release(t, "one", "")
	logs := p.start(t, "logs", "-f")
	port := p.forward(t, "db", "0:5432")
	p.release(t, "two", "")
	p.release(t, "three", "  mail: {image: tiny:1, pull_policy: never, command: [tiny, tick, 1h]}")

	t.Run("a migration reads a pipe", p.testMigration)
	t.Run("psql reaches the database through a forward", func(t *testing.T) { p.testForward(t, port) })
	t.Run("the log has each line of new tasks and services", func(t *testing.T) { p.testLogs(t, logs) })
	t.Run("a shell completes the names", func(t *testing.T) {
		p.want(t, "db\nmail\nweb\n:4", "__complete", "forward", "")
		p.want(t, "shop\n:4", "__complete", "logs", "--stack", "")
	})
	t.Run("others are refused", p.testOthers)
	t.Run("two rollbacks go back two releases after a prune", p.testRollback)
}

// release loads a new image as an admin, and deploys it with a new secret.
func (p shop) release(t *testing.T, name, moreServices string) {
	t.Helper()
	tiny, err := os.ReadFile(programs.Tiny(t))
	must(t, err)
	p.docker(t, p.n1, "load", "-i", labtest.ImageTar(t, "web:latest", map[string][]byte{"bin/tiny": tiny, "release": []byte(name)}))
	file := fmt.Sprintf(shopFile, filepath.Dir(p.psql), moreServices)
	must(t, os.WriteFile(filepath.Join(p.dir, "compose.yaml"), []byte(file), 0o600))
	must(t, os.WriteFile(filepath.Join(p.dir, "key"), []byte(" with the key "+name), 0o600))
	p.want(t, "The stack shop runs", "deploy")
}

func (p shop) command(t *testing.T, u *usertest.User, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 10*waitTimeout)
	t.Cleanup(cancel)
	cmd := u.Command(ctx, program, args...)
	cmd.Dir, cmd.WaitDelay = p.dir, waitTimeout
	return cmd
}

// want runs skep as the deployer, and returns its output, which must have a text.
func (p shop) want(t *testing.T, text string, args ...string) string {
	t.Helper()
	out, err := p.command(t, p.deployer, p.Exe, args...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), text) {
		t.Fatalf("skep %q: %v, want %q in:\n%s", args, err, text, out)
	}
	return string(out)
}

// start starts skep as the deployer, and returns all that it prints. It ends with the test.
func (p shop) start(t *testing.T, args ...string) *bufio.Scanner {
	t.Helper()
	cmd := p.command(t, p.deployer, p.Exe, args...)
	out, err := cmd.StdoutPipe()
	must(t, err)
	cmd.Stderr = cmd.Stdout
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it has been killed
	return bufio.NewScanner(out)
}

// forward starts skep forward, and returns its local port.
func (p shop) forward(t *testing.T, service, ports string) string {
	t.Helper()
	out := p.start(t, "forward", service, ports)
	out.Scan()
	found := regexp.MustCompile(`^Forwarding 127.0.0.1:(\d+) `).FindStringSubmatch(out.Text())
	if found == nil {
		t.Fatalf("skep forward has printed %q", out.Text())
	}
	return found[1]
}

func (p shop) query(t *testing.T, port string, input io.Reader, args ...string) string {
	t.Helper()
	cmd := p.command(t, p.deployer, p.psql, append([]string{"-h", "127.0.0.1", "-p", port, "-U", "postgres", "-Atq"}, args...)...)
	cmd.Stdin = input
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("psql %q: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (p shop) testMigration(t *testing.T) {
	cmd := p.command(t, p.deployer, p.Exe, "run", "db", p.psql, "-h", "db", "-U", "postgres", "-v", "ON_ERROR_STOP=1")
	cmd.Stdin = strings.NewReader("create table orders (item text);\ninsert into orders values ('honey');\n")
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "CREATE TABLE\nINSERT 0 1\n" {
		t.Errorf("%v: %s", err, out)
	}
}

func (p shop) testForward(t *testing.T, port string) {
	if got := p.query(t, port, nil, "-c", "select item from orders"); got != "honey" {
		t.Errorf("the orders are %q", got)
	}
	if from := p.query(t, port, nil, "-c", "select inet_client_addr()"); strings.HasPrefix(from, "127.") {
		t.Errorf("the database sees the client %s, which it would not ask for a password", from)
	}
	p.docker(t, p.n1, "service", "update", "--force", "--quiet", "shop_db")
	large := strings.Repeat("0123456789", 1<<20)
	if got := p.query(t, port, strings.NewReader("select '"+large+"';")); got != large {
		t.Errorf("the new task has returned %d bytes of %d", len(got), len(large))
	}
	audit, err := os.ReadFile(filepath.Join(p.n1.StateDir, "audit.log"))
	must(t, err)
	if !regexp.MustCompile(`"user":"ci".*/forward".*"status":101.*"target":"5432"`).Match(audit) {
		t.Errorf("the audit log lacks the connections:\n%s", audit)
	}
}

func (p shop) testLogs(t *testing.T, followed *bufio.Scanner) {
	// Both slots have had three tasks, and each of those counts from 1.
	wanted := map[string]int{"web.1": 3, "web.2": 3, "mail.1": 1}
	starts, seen := map[string]int{}, map[string]int{}
	for !maps.Equal(starts, wanted) && followed.Scan() {
		name, text, _ := strings.Cut(followed.Text(), "|")
		var tick int
		if _, err := fmt.Sscanf(text, " tick %d", &tick); err != nil {
			continue
		}
		name = strings.TrimSpace(name)
		if tick == 1 {
			starts[name]++
		} else if tick != seen[name]+1 {
			t.Fatalf("%s has tick %d after %d", name, tick, seen[name])
		}
		seen[name] = tick
	}
	if !maps.Equal(starts, wanted) {
		t.Errorf("the log has the starts %v, want %v", starts, wanted)
	}

	var times []string
	for line := range strings.Lines(p.want(t, "database system is ready", "logs", "--timestamps")) {
		times = append(times, strings.Fields(line)[2])
	}
	if !slices.IsSorted(times) {
		t.Errorf("the lines are not in the order of time: %q", times)
	}
	if out := p.want(t, "web.2", "logs", "--tail", "1", "web"); strings.Count(out, "\n") != 6 {
		t.Errorf("want one line of each of six tasks:\n%s", out)
	}
	if out := p.want(t, "", "logs", "--since", time.Now().Format(time.RFC3339Nano), "shop_mail"); out != "" {
		t.Errorf("--since has let old lines through:\n%s", out)
	}
}

func (p shop) testRollback(t *testing.T) {
	for _, n := range []*node{p.n1, p.n2} {
		p.docker(t, n, "system", "prune", "--all", "--force")
	}
	for _, file := range []string{"compose.yaml", "key"} {
		must(t, os.Remove(filepath.Join(p.dir, file)))
	}
	p.want(t, "skep rollback returns to deploy 2", "history", "shop")
	for _, release := range []string{"two", "one"} {
		p.want(t, "data does not go back", "rollback", "shop")
		for _, task := range []string{"shop_web.1", "shop_web.2"} {
			got, err := p.deployer.Docker("exec", task, "/bin/tiny", "cat", "/release", "/run/secrets/key")
			if want := release + " with the key " + release; got != want {
				t.Errorf("%s has %q, %v; want %q", task, got, err, want)
			}
		}
	}
	p.want(t, "honey", "run", "shop_db", p.psql, "-h", "db", "-U", "postgres", "-c", "select item from orders")
}

func (p shop) testOthers(t *testing.T) {
	other := p.n1.admin.Add(t, "other", "--role", "deployer", "--stack", "bank")
	viewer := p.n1.admin.Add(t, "viewer", "--role", "viewer")
	for _, c := range []struct {
		user       *usertest.User
		line, want string
	}{
		{other, "logs", "there is no stack shop"},
		{other, "forward shop_db 0:5432", "there is no service shop_db"},
		{other, "run shop_web tiny env", "there is no service shop_web"},
		{other, "rollback shop", "there is no stack shop"},
		{viewer, "forward db 0:5432", "needs the role deployer"},
		{viewer, "run web tiny env", "needs the role deployer"},
		{viewer, "rollback", "needs the role deployer"},
	} {
		out, err := p.command(t, c.user, p.Exe, strings.Fields(c.line)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("skep %s as %s: %v, want %q in:\n%s", c.line, c.user.Name, err, c.want, out)
		}
	}
	if _, err := viewer.Skep("logs", "--tail", "1", "shop"); err != nil {
		t.Error(err)
	}
}
