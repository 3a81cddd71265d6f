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

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/test/harness"
)

const (
	image = "tiny:1"
	// waitTimeout is how long a test waits for something that must happen. It detects hangs and does not
	// measure speed.
	waitTimeout = 2 * time.Minute
)

// swarm is three machines with an engine and a skep daemon each.
type swarm struct {
	*harness.Swarm
	n1, n2, n3 *node
	history    *history
}

// node is a machine of the swarm. Its method Host returns the address of the engine.
type node struct {
	*harness.Node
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
	cfg := harness.TinyLab(t, image)
	cfg.DockerdFlags = engineFlags
	s := &swarm{history: newHistory(t)}
	s.Swarm = harness.Machines(t, cfg, 3)
	s.AddFlags(flags...)
	s.n1, s.n2, s.n3 = s.newNode(t, s.Nodes[0]), s.newNode(t, s.Nodes[1]), s.newNode(t, s.Nodes[2])
	managers := 1
	if role == "manager" {
		managers = 3
	}
	must(t, s.Form(t.Context(), managers))
	return s
}

func (s *swarm) nodes() []*node { return []*node{s.n1, s.n2, s.n3} }

func (s *swarm) node(name string) *node {
	return s.nodes()[slices.IndexFunc(s.nodes(), func(n *node) bool { return n.Name == name })]
}

func (s *swarm) newNode(t *testing.T, of *harness.Node) *node {
	t.Helper()
	var info struct{ DockerRootDir string }
	must(t, labtest.Get(of.Host(), "/info", &info))
	n := &node{Node: of, dataRoot: info.DockerRootDir}
	s.startDaemon(t, n)
	return n
}

func (s *swarm) startDaemon(t *testing.T, n *node) {
	t.Helper()
	s.history.follow(t, n)
	must(t, n.Start(t.Context()))
}

// powerOff cuts the power of a node. The package's comment says what that loses.
func (s *swarm) powerOff(t *testing.T, n *node) {
	t.Helper()
	must(t, s.Lab.Crash(t.Context(), n.Name))
	s.history.endAll(n)
	<-n.Daemon.Done()
}

func (s *swarm) boot(t *testing.T, n *node) {
	t.Helper()
	must(t, s.Lab.Start(t.Context(), n.Name))
	s.startDaemon(t, n)
}

// cut disconnects a node, and waits until it is down.
func (s *swarm) cut(t *testing.T, n *node) {
	t.Helper()
	must(t, s.Lab.Cut(t.Context(), n.Name))
	s.waitForNode(t, n, "down")
}

func (s *swarm) reconnect(t *testing.T, n *node) {
	t.Helper()
	must(t, s.Lab.Reconnect(t.Context(), n.Name))
	s.waitForNode(t, n, "ready")
	s.waitForEngine(t, n)
}

// waitForEngine waits until the manager reaches the engine of a node, which may be seconds after the node is ready.
func (s *swarm) waitForEngine(t *testing.T, n *node) {
	t.Helper()
	eventually(t, func() error {
		var info struct{ Warnings []string }
		err := labtest.Get(s.Manager.DaemonHost, "/info", &info)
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
		err := labtest.Get(s.Manager.DaemonHost, "/nodes/"+n.Name, &found)
		if err == nil && found.Status.State != state {
			err = fmt.Errorf("%s is %s, want %s", n.Name, found.Status.State, state)
		}
		return err
	})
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
	args = slices.Concat([]string{"volume"}, args, []string{"--host", s.Manager.DaemonHost})
	out, err := exec.CommandContext(ctx, s.Exe, args...).CombinedOutput()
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
	out, err := s.Lab.Command(t.Context(), n.Name, program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (s *swarm) setAvailability(t *testing.T, n *node, availability string) {
	t.Helper()
	s.Docker(t, "node", "update", "--availability", availability, n.Name)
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
	s.Docker(t, createArgs(service, volume, append(flags, image, "tiny", "sleep")...)...)
}

func (s *swarm) update(t *testing.T, service string, flags ...string) {
	t.Helper()
	s.Docker(t, append([]string{"service", "update", "--detach", "--no-resolve-image", service}, flags...)...)
}

// createOn creates a service with a note in its volume on a node. Afterwards no constraint keeps it there.
func (s *swarm) createOn(t *testing.T, n *node, service, volume string, flags ...string) {
	t.Helper()
	s.create(t, service, volume, append(flags, "--constraint", "node.hostname=="+n.Name)...)
	s.wantOn(t, service+".1", n)
	s.Docker(t, "exec", service+".1", "tiny", "write", "/data/note", note)
	s.update(t, service, "--constraint-rm", "node.hostname=="+n.Name)
}

// note is the usual content of the file /data/note.
const note = "precious"

// fill writes a note into a volume with a node's own engine, so that skep has no part in it.
func (s *swarm) fill(t *testing.T, n *node, volume, text string) {
	t.Helper()
	s.DockerAt(t, n.Host(), "volume", "create", volume)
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
	tasks, err := labtest.Tasks(s.Manager.DaemonHost, service)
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
	if err := labtest.Get(s.Manager.DaemonHost, path, &tasks); err != nil {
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
	if got := s.Docker(t, append([]string{"exec", task.Name, "tiny"}, command...)...); got != text {
		t.Fatalf("%s on %s has %q in its volume, want %q", replica, task.Node, got, text)
	}
}

// waitForReason waits until docker service ps explains with all the phrases why a service waits.
func (s *swarm) waitForReason(t *testing.T, service string, phrases ...string) {
	t.Helper()
	eventually(t, func() error { return contains(s.reasons(service), phrases...) })
	must(t, contains(s.Docker(t, "service", "ps", "--no-trunc", service), phrases...))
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
	if err := labtest.Get(s.Manager.DaemonHost, volumestatus.Path+"?size=false", &all); err != nil {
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
