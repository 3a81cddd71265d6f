//go:build linux

package access_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
	"github.com/skep/skep/test/users/usertest"
)

const (
	// image names a port of the lab's own machines, so that no request for it leaves them.
	image = "localhost:5999/tiny:1"
	// waitTimeout detects hangs, and does not measure speed.
	waitTimeout = time.Minute
	stackLabel  = "com.docker.stack.namespace"
	// foreignMarker is in the environments, commands and contents of the stack bank, and ownMarker in those of shop.
	foreignMarker, ownMarker = "marker-of-bank", "marker-of-shop"
)

// TestAccess shares one swarm among its steps.
func TestAccess(t *testing.T) {
	s := newSwarm(t)
	s.populate(t)
	t.Run("specs are refused", s.testSpecs)
	t.Run("calls are refused", s.testCalls)
	t.Run("foreign objects do not exist", s.testForeign)
	t.Run("answers have no markers", s.testAnswers)
	t.Run("streams have no markers", s.testStreams)
	t.Run("docker stack works", s.testStack)
	t.Run("docker service works", s.testService)
	t.Run("skep deploy works", s.testDeploy)
}

// swarm is the manager n1 and the worker n2, with the stacks shop and bank.
type swarm struct {
	*harness.Swarm
	admin usertest.Admin
	// machineDir stands for the files of a machine in requests for bind mounts.
	machineDir string
	// deployer and viewer have the stack shop. auditor is a viewer of all stacks.
	deployer, viewer, auditor user
}

type user struct {
	*usertest.User
	role string
}

func newSwarm(t *testing.T) *swarm {
	t.Helper()
	s := &swarm{Swarm: harness.Machines(t, harness.TinyLab(t, image), 2)}
	s.machineDir = filepath.Join(s.Dir, "machine")
	must(t, os.Mkdir(s.machineDir, 0o700))
	s.AddFlags(usertest.ListenFlag)
	must(t, s.Form(t.Context(), 1))
	s.admin = usertest.Admin{Lab: s.Lab, Exe: s.Exe, CLI: s.CLI, Host: s.Manager.DaemonHost}

	add := func(name, role string, grant ...string) user {
		return user{s.admin.Add(t, name, append(grant, "--role", role)...), role}
	}
	s.deployer = add("ci", "deployer", "--stack", "shop", "--network", "proxy", "--ports", "8000-8099")
	s.viewer, s.auditor = add("dev", "viewer", "--stack", "shop"), add("auditor", "viewer")
	return s
}

// populate creates, as an admin, the objects that the users ask for.
func (s *swarm) populate(t *testing.T) {
	t.Helper()
	const shop, bank = " --label " + stackLabel + "=shop ", " --label " + stackLabel + "=bank "
	const create, program = "service create -d --no-resolve-image --name ", " " + image + " /bin/tiny tick 1h "
	own, foreign := writeFile(t, "own", ownMarker), writeFile(t, "foreign", foreignMarker)
	for _, command := range []string{
		"network create -d overlay proxy",
		"network create -d overlay --attachable" + bank + "bank_net",
		"secret create" + bank + "bank_key " + foreign,
		"config create" + bank + "bank_conf " + foreign,
		"secret create" + shop + "shop_agent_key " + own,
		"config create" + shop + "shop_agent_conf " + own,
		"config create" + shop + "shop_lent " + own,
		"volume create -o type=none -o o=bind -o device=" + s.machineDir + " n2/shop_root",
		create + "bank_db" + bank + "--constraint node.hostname==n2 --config bank_conf --config shop_lent " +
			"--secret bank_key --mount src=bank_data,dst=/data -e KEY=" + foreignMarker + program + foreignMarker,
		create + "shop_plain" + shop + "--constraint node.hostname==n2 --log-driver json-file --log-opt tag=" +
			ownMarker + " -e KEY=" + ownMarker + program + ownMarker,
		create + "shop_agent" + shop + "--constraint node.hostname==n1 --config shop_agent_conf " +
			"--secret shop_agent_key --mount type=bind,dst=/machine,src=" + s.machineDir + program,
		create + "shop_idle" + shop + "--replicas 0 " + image,
		create + "shop_demoted" + shop + "--replicas 0 --sysctl net.core.somaxconn=99 --health-cmd " + ownMarker +
			" --mount src=shop_nfs,dst=/data,volume-opt=password=" + ownMarker + " -e KEY=" + ownMarker + program,
		"service update -d --sysctl-rm net.core.somaxconn --mount-rm /data shop_demoted",
		// Labels do not make a container part of a stack.
		"create --name bank_loose" + shop + "-e constraint:node==n1 -e KEY=" + foreignMarker + program + foreignMarker,
	} {
		s.docker(t, command)
	}
	for _, service := range []string{"bank_db", "shop_plain", "shop_agent"} {
		s.container(t, service)
	}
}

// docker runs a docker command as an admin. Its arguments have no spaces.
func (s *swarm) docker(t *testing.T, command string) string {
	t.Helper()
	return s.Docker(t, strings.Fields(command)...)
}

// object is what the tests need of any object of the API.
type object struct {
	ID      string
	Version struct{ Index uint64 }
	Spec    json.RawMessage
}

// get inspects an object as an admin.
func (s *swarm) get(t *testing.T, path string) (o object) {
	t.Helper()
	must(t, labtest.Get(s.admin.Host, path, &o))
	return o
}

// updatePath returns the path for an update of the present version of an object.
func (s *swarm) updatePath(t *testing.T, path string) string {
	t.Helper()
	return fmt.Sprintf("%s/update?version=%d", path, s.get(t, path).Version.Index)
}

// container waits until a service runs exactly one task, and returns the name of its container.
func (s *swarm) container(t *testing.T, service string) (name string) {
	t.Helper()
	eventually(t, func() error {
		tasks, err := labtest.Tasks(s.admin.Host, service)
		if err != nil || len(tasks) != 1 || tasks[0].State != "running" {
			return fmt.Errorf("tasks of %s: %v, %v", service, tasks, err)
		}
		name = tasks[0].Name
		return labtest.Get(s.admin.Host, "/containers/"+name+"/json", nil)
	})
	return name
}

// snapshot returns what an admin sees of the swarm, as sorted lines without the parts that change by themselves.
func (s *swarm) snapshot(t *testing.T) (lines []string) {
	t.Helper()
	add := func(path string, objects []map[string]any, fields string) {
		for _, o := range objects {
			var kept []any
			for name := range strings.FieldsSeq(fields) {
				kept = append(kept, o[name])
			}
			lines = append(lines, fmt.Sprint(path, kept))
		}
	}
	for path, fields := range map[string]string{
		"/services": "ID Spec PreviousSpec", "/tasks": "ID DesiredState", "/nodes": "ID Spec",
		"/secrets": "ID Version Spec", "/configs": "ID Version Spec", "/networks": "Id Name", "/plugins": "Id",
		"/images/json?all=1": "Id RepoTags", "/containers/json?all=1": "Id",
	} {
		var all []map[string]any
		must(t, labtest.Get(s.admin.Host, path, &all))
		add(path, all, fields)
		for _, c := range all {
			if strings.HasPrefix(path, "/containers") {
				must(t, labtest.Get(s.admin.Host, fmt.Sprint("/containers/", c["Id"], "/json?size=1"), &c))
				add(path, []map[string]any{c}, "Name State ExecIDs HostConfig NetworkSettings SizeRw")
			}
		}
	}
	var cluster map[string]any
	must(t, labtest.Get(s.admin.Host, "/swarm", &cluster))
	add("/swarm", []map[string]any{cluster}, "Spec JoinTokens")
	var volumes struct{ Volumes []map[string]any }
	must(t, labtest.Get(s.admin.Host, "/volumes", &volumes))
	add("/volumes", volumes.Volumes, "Name Options")
	slices.Sort(lines)
	return lines
}

// keepUnchanged makes the test fail if the swarm differs at its end.
func (s *swarm) keepUnchanged(t *testing.T) {
	t.Helper()
	before := s.snapshot(t)
	t.Cleanup(func() {
		after := s.snapshot(t)
		for _, line := range slices.Concat(before, after) {
			if was, is := slices.Contains(before, line), slices.Contains(after, line); was != is {
				t.Errorf("the swarm has changed; before: %v, after: %v: %s", was, is, line)
			}
		}
	})
}

// open sends a request such as "GET /info". The caller closes the body.
func (u user) open(t *testing.T, request, body string) *http.Response {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, u.URL+path, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	resp, err := u.HTTP.Do(r)
	must(t, err)
	return resp
}

// ask returns the status and the body of the answer to a request.
func (u user) ask(t *testing.T, request, body string) (int, string) {
	t.Helper()
	resp := u.open(t, request, body)
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, 8<<20))
	must(t, err)
	return resp.StatusCode, string(answer)
}

// refused checks that a request gets 403, with a message that has the user's role and the text.
func (u user) refused(t *testing.T, request, body, text string) {
	t.Helper()
	status, answer := u.ask(t, request, body)
	if status != http.StatusForbidden || !strings.Contains(answer, "role "+u.role) || !strings.Contains(answer, text) {
		t.Errorf("%s: %s %s: got %d %.500s; want 403 with the role and %q", u.Name, request, body, status, answer, text)
	}
}

// refused checks that the deployer's request is refused with the text, and that of the viewers for its route.
func (s *swarm) refused(t *testing.T, request, body, text string) {
	t.Helper()
	s.deployer.refused(t, request, body, text)
	s.viewer.refused(t, request, body, "that needs the role")
	s.auditor.refused(t, request, body, "that needs the role")
}

// run runs a docker command, of which the arguments have no spaces, and checks that its output has each text.
func (u user) run(t *testing.T, command string, texts ...string) string {
	t.Helper()
	out, err := u.Docker(strings.Fields(command)...)
	must(t, err)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("%s: docker %s lacks %q:\n%s", u.Name, command, text, out)
		}
	}
	return out
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, check)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
