//go:build linux

package volumes_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/test/programs"
)

const (
	image = "tiny:1"
	// waitTimeout is how long a test waits for something that must happen. It detects hangs and does not
	// measure speed.
	waitTimeout = 2 * time.Minute
)

// TestMain configures skep to start services from images that are in no registry.
func TestMain(m *testing.M) {
	if err := os.Setenv("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// swarm is three machines with an engine and a skep daemon each.
type swarm struct {
	lab        *lab.Lab
	exe        string
	dir        string // its path is short enough for unix sockets
	cli        labtest.CLI
	n1, n2, n3 *node
	// manager receives the commands. It is n1, unless a test changes it.
	manager *node
	history *history
}

// node is a machine of the swarm. Its method Host returns the address of the engine.
type node struct {
	lab.Machine
	daemon   *labtest.Process
	api      string // the daemon's address, in the form of DOCKER_HOST
	stateDir string
	dataRoot string // of the engine
}

// newSwarm starts a swarm, which is removed when the test ends. n1 is a manager, and the others have the
// given role. All daemons get the flags.
func newSwarm(t *testing.T, role string, flags ...string) *swarm {
	t.Helper()
	return newSwarmOfEngines(t, labtest.NoFirewall(), role, flags...)
}

// newSwarmOfEngines is like newSwarm, with other flags for the engines.
func newSwarmOfEngines(t *testing.T, engineFlags []string, role string, flags ...string) *swarm {
	t.Helper()
	labtest.Skip(t)
	clis := labtest.CLIs()
	if len(clis) == 0 {
		t.Fatal("there is no docker command line in PATH")
	}
	s := &swarm{exe: labtest.Binary(t), cli: clis[0], history: newHistory(t)}
	s.lab = labtest.Up(t, lab.Config{
		Exe: programs.LabHelper(t), Images: []string{programs.TinyImage(t, image)}, DockerdFlags: engineFlags,
	}, 3)
	s.dir = filepath.Join(s.lab.Dir(), "skep")
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	m := s.lab.Machines()
	s.n1, s.n2, s.n3 = s.newNode(t, m[0], flags), s.newNode(t, m[1], flags), s.newNode(t, m[2], flags)
	s.manager = s.n1
	s.docker(t, "swarm", "init", "--advertise-addr", s.n1.Addr.String())
	s.join(t, s.n2, role)
	s.join(t, s.n3, role)
	return s
}

func (s *swarm) nodes() []*node { return []*node{s.n1, s.n2, s.n3} }

func (s *swarm) node(name string) *node {
	return s.nodes()[slices.IndexFunc(s.nodes(), func(n *node) bool { return n.Name == name })]
}

func (s *swarm) newNode(t *testing.T, m lab.Machine, flags []string) *node {
	t.Helper()
	base := filepath.Join(s.dir, m.Name)
	n := &node{Machine: m, api: "unix://" + base + ".sock", stateDir: base}
	n.daemon = &labtest.Process{
		Lab: s.lab, In: m.Name, Exe: s.exe, Log: base + ".log", Wrapper: programs.DaemonUnit(t),
		Args: append([]string{"daemon", "--state-dir", n.stateDir, "-H", n.api}, flags...),
	}
	t.Cleanup(func() {
		n.daemon.Stop(t)
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", n.Name, n.daemon.Tail(5000))
		}
	})
	s.startDaemon(t, n)
	var info struct{ DockerRootDir string }
	if err := labtest.Get(n.Host(), "/info", &info); err != nil {
		t.Fatal(err)
	}
	n.dataRoot = info.DockerRootDir
	return n
}

func (s *swarm) startDaemon(t *testing.T, n *node) {
	t.Helper()
	s.history.follow(t, n)
	n.daemon.Start(t)
	eventually(t, func() error { return labtest.Get(n.api, "/_ping", nil) })
}

func (s *swarm) join(t *testing.T, n *node, role string) {
	t.Helper()
	token := s.docker(t, "swarm", "join-token", "-q", role)
	manager := s.n1.Addr.String() + ":2377"
	s.dockerAt(t, n.api, "swarm", "join", "--advertise-addr", n.Addr.String(), "--token", token, manager)
	s.waitForNode(t, n, "ready")
}

// powerOff cuts the power of a node. The package's comment says what that loses.
func (s *swarm) powerOff(t *testing.T, n *node) {
	t.Helper()
	must(t, s.lab.Crash(t.Context(), n.Name))
	s.history.endAll(n)
	<-n.daemon.Done()
}

func (s *swarm) boot(t *testing.T, n *node) {
	t.Helper()
	must(t, s.lab.Start(t.Context(), n.Name))
	s.startDaemon(t, n)
}

// cut disconnects a node, and waits until it is down.
func (s *swarm) cut(t *testing.T, n *node) {
	t.Helper()
	must(t, s.lab.Cut(t.Context(), n.Name))
	s.waitForNode(t, n, "down")
}

func (s *swarm) reconnect(t *testing.T, n *node) {
	t.Helper()
	must(t, s.lab.Reconnect(t.Context(), n.Name))
	s.waitForNode(t, n, "ready")
	s.waitForEngine(t, n)
}

// waitForEngine waits until the manager reaches the engine of a node, which may be seconds after the node is ready.
func (s *swarm) waitForEngine(t *testing.T, n *node) {
	t.Helper()
	eventually(t, func() error {
		var info struct{ Warnings []string }
		err := labtest.Get(s.manager.api, "/info", &info)
		for _, warning := range info.Warnings {
			_, silent, _ := strings.Cut(warning, "The engines of these nodes do not answer:")
			if strings.Contains(silent, n.Name) {
				return fmt.Errorf("docker info warns: %s", warning)
			}
		}
		return err
	})
}

func (s *swarm) waitForNode(t *testing.T, n *node, state string) {
	t.Helper()
	eventually(t, func() error {
		var found struct{ Status struct{ State string } }
		err := labtest.Get(s.manager.api, "/nodes/"+n.Name, &found)
		if err == nil && found.Status.State != state {
			err = fmt.Errorf("%s is %s, want %s", n.Name, found.Status.State, state)
		}
		return err
	})
}

// docker runs a docker command on the manager and returns its output. The test fails if the command does.
func (s *swarm) docker(t *testing.T, args ...string) string {
	t.Helper()
	return s.dockerAt(t, s.manager.api, args...)
}

func (s *swarm) dockerAt(t *testing.T, host string, args ...string) string {
	t.Helper()
	out, err := s.cli.Output(host, s.dir, args...)
	must(t, err)
	return out
}

// skepVolume runs a subcommand of skep volume on the manager. The test fails if the command does.
func (s *swarm) skepVolume(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.trySkepVolume(args...)
	if err != nil {
		t.Fatalf("skep volume %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// retrySkepVolume repeats a subcommand of skep volume until it succeeds.
func (s *swarm) retrySkepVolume(t *testing.T, args ...string) {
	t.Helper()
	eventually(t, func() error {
		if out, err := s.trySkepVolume(args...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (s *swarm) trySkepVolume(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	args = slices.Concat([]string{"volume"}, args, []string{"--host", s.manager.api})
	out, err := exec.CommandContext(ctx, s.exe, args...).CombinedOutput()
	return string(out), err
}

// wantListed checks that the output of skep volume ls has a phrase.
func (s *swarm) wantListed(t *testing.T, phrase string) {
	t.Helper()
	list := s.skepVolume(t, "ls")
	must(t, contains(list, phrase))
	t.Log("\n" + list)
}

// run runs a program on a machine and returns its output. The test fails if the program does.
func (s *swarm) run(t *testing.T, n *node, program string, args ...string) string {
	t.Helper()
	out, err := s.lab.Command(t.Context(), n.Name, program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (s *swarm) setAvailability(t *testing.T, n *node, availability string) {
	t.Helper()
	s.docker(t, "node", "update", "--availability", availability, n.Name)
}

// createArgs returns the arguments that create a service with a volume in /data. rest has more flags, the
// image and the command. Options of the mount may follow the volume's name.
func createArgs(service, volume string, rest ...string) []string {
	return append([]string{
		"service", "create", "--detach", "--no-resolve-image", "--restart-delay", "200ms", "--name", service,
		"--mount", "src=" + volume + ",dst=/data",
	}, rest...)
}

// create creates a service that has a volume in /data, and does nothing.
func (s *swarm) create(t *testing.T, service, volume string, flags ...string) {
	t.Helper()
	s.docker(t, createArgs(service, volume, append(flags, image, "tiny", "sleep")...)...)
}

func (s *swarm) update(t *testing.T, service string, flags ...string) {
	t.Helper()
	s.docker(t, append([]string{"service", "update", "--detach", "--no-resolve-image", service}, flags...)...)
}

// createOn creates a service with a note in its volume on a node. Afterwards no constraint keeps it there.
func (s *swarm) createOn(t *testing.T, n *node, service, volume string, flags ...string) {
	t.Helper()
	s.create(t, service, volume, append(flags, "--constraint", "node.hostname=="+n.Name)...)
	s.wantOn(t, service+".1", n)
	s.docker(t, "exec", service+".1", "tiny", "write", "/data/note", note)
	s.update(t, service, "--constraint-rm", "node.hostname=="+n.Name)
}

// note is the usual content of the file /data/note.
const note = "precious"

// fill writes a note into a volume with a node's own engine, so that skep has no part in it.
func (s *swarm) fill(t *testing.T, n *node, volume, text string) {
	t.Helper()
	s.dockerAt(t, n.Host(), "volume", "create", volume)
	must(t, os.WriteFile(filepath.Join(n.volumeDir(volume), "note"), []byte(text+"\n"), 0o644))
}

// volumeDir returns the directory with the files of a volume, which the host can read.
func (n *node) volumeDir(volume string) string {
	return filepath.Join(n.dataRoot, "volumes", volume, "_data")
}

// running waits until a replica, such as "db.1", runs. It returns its task.
func (s *swarm) running(t *testing.T, replica string) labtest.Task {
	t.Helper()
	var task labtest.Task
	eventually(t, func() (err error) {
		task, err = s.runningTask(replica)
		return err
	})
	return task
}

func (s *swarm) runningTask(replica string) (labtest.Task, error) {
	service, _, _ := strings.Cut(replica, ".")
	tasks, err := labtest.Tasks(s.manager.api, service)
	if err != nil {
		return labtest.Task{}, err
	}
	for _, task := range tasks {
		if strings.HasPrefix(task.Name, replica+".") && task.State == "running" {
			return task, nil
		}
	}
	return labtest.Task{}, fmt.Errorf("%s does not run: %v, %q", replica, tasks, s.reasons(service))
}

// reasons returns the errors of the tasks of a service that are to run, as docker service ps shows them.
func (s *swarm) reasons(service string) string {
	var tasks []struct{ Status struct{ Err string } }
	path := "/tasks?" + labtest.Filters("service="+service, "desired-state=running", "desired-state=ready",
		"desired-state=complete")
	if err := labtest.Get(s.manager.api, path, &tasks); err != nil {
		return err.Error()
	}
	var all []string
	for _, task := range tasks {
		all = append(all, task.Status.Err)
	}
	return strings.Join(all, "\n")
}

// wantOn waits until a replica runs. The test fails if that is on another node.
func (s *swarm) wantOn(t *testing.T, replica string, n *node) {
	t.Helper()
	if task := s.running(t, replica); task.Node != n.Name {
		t.Fatalf("%s runs on %s, want %s", replica, task.Node, n.Name)
	}
}

// waitForReplacement waits until a replica runs as another task than old.
func (s *swarm) waitForReplacement(t *testing.T, replica string, old labtest.Task) {
	t.Helper()
	eventually(t, func() error {
		task, err := s.runningTask(replica)
		if err == nil && task.Name == old.Name {
			err = fmt.Errorf("%s still runs", old.Name)
		}
		return err
	})
}

// wantNote waits until a replica runs, and checks the note that it sees. An empty text means an empty volume.
func (s *swarm) wantNote(t *testing.T, replica, text string) {
	t.Helper()
	task := s.running(t, replica)
	command := []string{"cat", "/data/note"}
	if text == "" {
		command = []string{"list", "/data"}
	}
	if got := s.docker(t, append([]string{"exec", task.Name, "tiny"}, command...)...); got != text {
		t.Fatalf("%s on %s has %q in its volume, want %q", replica, task.Node, got, text)
	}
}

// waitForReason waits until docker service ps explains with all the phrases why a service waits.
func (s *swarm) waitForReason(t *testing.T, service string, phrases ...string) {
	t.Helper()
	eventually(t, func() error { return contains(s.reasons(service), phrases...) })
	must(t, contains(s.docker(t, "service", "ps", "--no-trunc", service), phrases...))
	t.Log(s.reasons(service))
}

// waitUntilStopped waits until no engine runs a container with this prefix in its name.
func (s *swarm) waitUntilStopped(t *testing.T, prefix string) {
	t.Helper()
	eventually(t, func() error {
		for _, r := range s.history.of(prefix) {
			if r.end.IsZero() {
				return fmt.Errorf("%s still runs on %s", r.name, r.node)
			}
		}
		return nil
	})
}

// volume returns what skep volume ls reports of a volume.
func (s *swarm) volume(name string) (volumestatus.Volume, error) {
	var all []volumestatus.Volume
	if err := labtest.Get(s.manager.api, volumestatus.Path+"?size=false", &all); err != nil {
		return volumestatus.Volume{}, err
	}
	i := slices.IndexFunc(all, func(v volumestatus.Volume) bool { return v.Name == name })
	if i < 0 {
		return volumestatus.Volume{}, fmt.Errorf("volume %s is not listed", name)
	}
	return all[i], nil
}

// waitForCopies waits until a volume has exactly these recorded copies, such as "n1 current" or "n2 moved".
func (s *swarm) waitForCopies(t *testing.T, volume string, want ...string) {
	t.Helper()
	slices.Sort(want)
	eventually(t, func() error {
		v, err := s.volume(volume)
		var got []string
		if v.State == localvolume.Placed {
			got = append(got, v.Current.Node.Hostname+" current")
		}
		for _, c := range v.Copies {
			got = append(got, c.Node.Hostname+" "+string(c.Origin))
		}
		slices.Sort(got)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("volume %s is %s with the copies %q, want %q", volume, v.State, got, want)
		}
		return err
	})
}

func contains(text string, phrases ...string) error {
	for _, phrase := range phrases {
		if !strings.Contains(text, phrase) {
			return fmt.Errorf("%q is not in %q", phrase, text)
		}
	}
	return nil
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

// step runs a subtest that later ones depend on.
func step(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	if !t.Run(name, test) {
		t.FailNow()
	}
}
