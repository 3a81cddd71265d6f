//go:build linux

package deploy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	moby "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lab/labtest"
)

// Exit statuses of skep deploy.
const (
	succeeded   = 0
	failed      = 1
	wouldChange = 2
)

// project is a directory with a Compose file, and its stack.
type project struct {
	*swarm
	name, dir string
	env       []string // more variables for its commands
}

// newProject returns an empty project. Its directory has the name of the stack.
func (s *swarm) newProject(t *testing.T, name string) *project {
	t.Helper()
	p := &project{swarm: s, name: name, dir: filepath.Join(t.TempDir(), name)}
	must(t, os.Mkdir(p.dir, 0o755))
	return p
}

// copyProject returns a project with the files of a directory in testdata.
func (s *swarm) copyProject(t *testing.T, name, source string) *project {
	t.Helper()
	p := s.newProject(t, name)
	must(t, os.CopyFS(p.dir, os.DirFS(filepath.Join("testdata", source))))
	return p
}

func (p *project) write(t *testing.T, file, content string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(p.dir, file), []byte(content), 0o644))
}

// edit replaces a text that a file must have.
func (p *project) edit(t *testing.T, file, from, to string) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(p.dir, file))
	must(t, err)
	must(t, contains(string(content), from))
	p.write(t, file, strings.Replace(string(content), from, to, 1))
}

// command returns a command in the project's directory that talks to the manager.
func (p *project) command(t *testing.T, program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	t.Cleanup(cancel)
	cmd := labtest.CLI{Path: program}.Command(ctx, p.host, p.Dir, args...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = p.dir, append(cmd.Env, p.env...), time.Minute
	return cmd
}

// run returns all that a command prints. The test fails if it ends with another status.
func (p *project) run(t *testing.T, status int, program string, args ...string) string {
	t.Helper()
	cmd := p.command(t, program, args...)
	out, err := cmd.CombinedOutput()
	line := filepath.Base(program) + " " + strings.Join(args, " ")
	if cmd.ProcessState.ExitCode() != status {
		t.Fatalf("%s: %v, want status %d:\n%s", line, err, status, out)
	}
	t.Logf("%s:\n%s", line, out)
	return string(out)
}

func (p *project) deploy(t *testing.T, status int, flags ...string) string {
	t.Helper()
	return p.run(t, status, p.Exe, append([]string{"deploy", "--timeout", waitTimeout.String()}, flags...)...)
}

// plan has the fields of --json that the tests read. They are repeated here, since users' programs depend on them.
type plan struct {
	Stack    string
	Changes  bool
	Builds   []string
	Services []struct {
		Name, Action string
		Restart      bool
		Fields       []struct{ Path, From, To string }
	}
	Volumes []struct {
		Name  string
		Nodes []string
	}
}

// plan returns the plan of a dry run that must have changes.
func (p *project) plan(t *testing.T, flags ...string) (planned plan) {
	t.Helper()
	out := p.deploy(t, wouldChange, append(flags, "--dry-run", "--json")...)
	must(t, json.Unmarshal([]byte(out), &planned))
	if planned.Stack != p.name || !planned.Changes {
		t.Fatalf("the plan has Stack %q and Changes %t, want %q and true", planned.Stack, planned.Changes, p.name)
	}
	return planned
}

// wantRestarts checks which services the plan restarts.
func (p plan) wantRestarts(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, s := range p.Services {
		if s.Restart {
			got = append(got, s.Name)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the plan restarts %q, want %q", got, want)
	}
}

// field returns the planned change of a field that the plan must update.
func (p plan) field(t *testing.T, service, path string) (from, to string) {
	t.Helper()
	for _, s := range p.Services {
		for _, f := range s.Fields {
			if s.Name == service && s.Action == "update" && f.Path == path {
				return f.From, f.To
			}
		}
	}
	t.Fatalf("the plan does not update %s of %s", path, service)
	return "", ""
}

func (p *project) inStack() string { return "label=com.docker.stack.namespace=" + p.name }

func (p *project) services(t *testing.T) (services []moby.Service) {
	t.Helper()
	must(t, labtest.Get(p.host, "/services?"+labtest.Filters(p.inStack()), &services))
	return services
}

// versions returns the name and version of each service of the stack.
func (p *project) versions(t *testing.T) (all []string) {
	t.Helper()
	for _, s := range p.services(t) {
		all = append(all, fmt.Sprint(s.Spec.Name, "@", s.Version.Index))
	}
	slices.Sort(all)
	return all
}

// taskIDs returns the IDs of the tasks that match filters. At least one must match.
func (p *project) taskIDs(t *testing.T, filters ...string) (ids []string) {
	t.Helper()
	for _, task := range p.tasks(t, append(filters, p.inStack())...) {
		ids = append(ids, task.ID)
	}
	if len(ids) == 0 {
		t.Fatalf("the stack %s has no tasks with %q", p.name, filters)
	}
	slices.Sort(ids)
	return ids
}

// running returns the IDs of the tasks of a service that are to run.
func (p *project) running(t *testing.T, service string) []string {
	t.Helper()
	return p.taskIDs(t, "service="+service, "desired-state=running")
}

// waitUntilRunning waits until the stack has this number of running tasks.
func (p *project) waitUntilRunning(t *testing.T, want int) {
	t.Helper()
	eventually(t, func() error {
		var others []string
		count := 0
		for _, task := range p.tasks(t, p.inStack()) {
			if task.Status.State == moby.TaskStateRunning {
				count++
			} else {
				others = append(others, task.Status.Message+" "+task.Status.Err)
			}
		}
		if count != want {
			return fmt.Errorf("%d tasks run, want %d; others: %q", count, want, others)
		}
		return nil
	})
}

// changedField matches such a line of a plan.
var changedField = regexp.MustCompile(`(?m)^ +[-+~] .*`)

// wantNoChange checks that a dry run finds no change, and that a deploy makes none.
func (p *project) wantNoChange(t *testing.T, flags ...string) {
	t.Helper()
	tasks, versions := p.taskIDs(t), p.versions(t)
	out := p.deploy(t, succeeded, append(flags, "--dry-run")...)
	must(t, contains(out, "Nothing to change"))
	if field := changedField.FindString(out); field != "" {
		t.Errorf("the plan has a changed field: %s", field)
	}
	must(t, contains(p.deploy(t, succeeded, flags...), "Nothing to change", "The stack "+p.name+" runs"))
	wantSame(t, "tasks", p.taskIDs(t), tasks)
	if !slices.Contains(flags, withLogin) { // that stores the logins again
		wantSame(t, "versions of the services", p.versions(t), versions)
	}
}

// wantOutput checks what tiny prints in a running task of a service.
func (p *project) wantOutput(t *testing.T, service, want string, args ...string) {
	t.Helper()
	task := p.tasks(t, "service="+service, "desired-state=running")[0]
	name := fmt.Sprintf("%s.%d.%s", service, task.Slot, task.ID)
	must(t, contains(p.docker(t, append([]string{"exec", name, "tiny"}, args...)...), want))
}

func wantSame(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: got %q, want %q", what, got, want)
	}
}
