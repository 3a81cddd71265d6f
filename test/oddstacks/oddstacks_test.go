//go:build linux

package oddstacks_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
	"github.com/skep/skep/test/users/usertest"
)

// settleTimeout detects a state that stays wrong. It does not measure speed.
const settleTimeout = 2 * time.Minute

func TestOddStacks_getAResultOrARefusalFromEveryCommand(t *testing.T) {
	s := newSwarm(t)
	s.runEach(slices.Concat(queries(), saves(), releases(), dataCommands(), restores()))
	s.runOnce(restoreAll())
	s.runEach(removals())
	s.runOnce(prune())
	for name, daemon := range s.Daemons {
		select {
		case <-daemon.Done(): // nothing starts it again; its log is checked for panics when the test ends
			t.Errorf("the daemon of %s has ended", name)
		default:
		}
	}
}

var takesStack = regexp.MustCompile(`(?m)^(skep .*STACK|\| .*(--stack |the stacks with))`)

func TestTable_hasEveryCommandThatTakesAStack(t *testing.T) {
	reference, err := os.ReadFile("../../docs/reference/commands.md") // make check keeps it complete
	if err != nil {
		t.Fatal(err)
	}
	table := slices.Concat(queries(), saves(), releases(), dataCommands(), restores(), removals(), []command{restoreAll(), prune()})
	found := 0
	for _, section := range strings.Split(string(reference), "\n## skep ")[1:] {
		name, text, _ := strings.Cut(section, "\n")
		if !takesStack.MatchString(text) {
			continue
		}
		found++
		if !slices.ContainsFunc(table, func(c command) bool { return strings.Contains(c.script+" ", "$SKEP "+name+" ") }) {
			t.Errorf("skep %s takes a stack, and is missing in the table", name)
		}
	}
	if found == 0 {
		t.Error("the reference seems to have no command that takes a stack")
	}
}

// testSwarm has the manager n1, the worker n2, and the odd stacks.
type testSwarm struct {
	*shellswarm.Swarm
	stacks []*stack
	// dockerRoots has the data directory of each machine's engine.
	dockerRoots map[string]string
}

func newSwarm(t *testing.T) *testSwarm {
	labtest.Skip(t)
	labtest.Program(t, "restic")
	labtest.Program(t, "curl")
	cfg := lab.Config{Images: []string{programs.TinyImage(t, "tiny:1")}}
	s := &testSwarm{Swarm: shellswarm.New(t, cfg, 2), stacks: oddStacks(), dockerRoots: map[string]string{}}
	s.DaemonEnv = []string{"HOME=" + s.Dir}
	s.DaemonFlags = []string{usertest.ListenFlag}
	s.ScriptEnv = []string{"NO_PROXY=*", "HOME=" + s.Dir, "RESTIC_PASSWORD=password", "REPOSITORY=" + s.Dir + "/repository"}
	s.Must(os.CopyFS(s.Dir, os.DirFS("testdata")))
	s.Form(1)
	for _, m := range s.Lab.Machines() {
		s.dockerRoots[m.Name] = strings.TrimSpace(s.In(m.Name, "DOCKER_HOST= docker info -f {{.DockerRootDir}}"))
	}
	s.Run("$SKEP snapshot setup --schedule '@every 24h' $REPOSITORY")
	s.Until("docker node update --availability pause n2") // so all data begins on n1
	s.eachStack(func(st *stack) error {
		st.want.Release = "1"
		st.want.NeighborRuns = st.neighbor != ""
		if _, err := s.script(st, st.create); err != nil {
			return err
		}
		return s.writeRow(st, "first")
	})
	s.Run("docker node update --availability active n2")
	s.eachStack(s.awaitState)
	return s
}

// eachStack calls do for all stacks at once, and ends the test after an error.
func (s *testSwarm) eachStack(do func(*stack) error) {
	var all sync.WaitGroup
	for _, st := range s.stacks {
		all.Go(func() {
			if err := do(st); err != nil {
				s.T.Errorf("stack %s: %v", st.name, err)
			}
		})
	}
	all.Wait()
	if s.T.Failed() {
		s.T.FailNow()
	}
}

// runEach takes each stack through some rows of the table, at its own pace.
func (s *testSwarm) runEach(commands []command) {
	s.eachStack(func(st *stack) error {
		for _, c := range commands {
			if err := s.prepare(st, c); err != nil {
				return err
			}
			if err := s.checkCell(st, c, s.run(st, c)); err != nil {
				return err
			}
		}
		return nil
	})
}

// runOnce runs a command that acts on all stacks, and checks the cell of each.
func (s *testSwarm) runOnce(c command) {
	s.eachStack(func(st *stack) error { return s.prepare(st, c) })
	got := s.run(&stack{name: "all"}, c)
	s.eachStack(func(st *stack) error { return s.checkCell(st, c, got) })
}

func (s *testSwarm) prepare(st *stack, c command) error {
	if c.needsStandby && st.hasStandby {
		if err := await(func() error { return s.checkStandby(st) }); err != nil {
			return err
		}
	}
	if c.writes == "" {
		return nil
	}
	return s.writeRow(st, c.writes)
}

// answer is what a script has printed, and its exit status. That is -1 if the script hangs.
type answer struct {
	text   string
	status int
}

var statusLine = regexp.MustCompile(`exit status (\d+)\n$`)

func (s *testSwarm) run(st *stack, c command) answer {
	began := time.Now()
	out, _ := s.script(st, "("+c.script+"); echo exit status $?") // after an error, the last line is missing
	s.T.Logf("%s, %s: %s\n%s", st.name, time.Since(began).Round(time.Second), c.script, out)
	last := statusLine.FindStringSubmatch(out)
	if last == nil {
		return answer{out, -1}
	}
	status, _ := strconv.Atoi(last[1]) // it has only digits
	return answer{strings.TrimSuffix(out, last[0]), status}
}

// checkCell fails the test after a wrong answer. It returns an error if the state of the stack is wrong, since all later
// cells depend on that.
func (s *testSwarm) checkCell(st *stack, c command, got answer) error {
	want := c.cellOf(st)
	pattern := strings.NewReplacer("$STACK", st.name, "$VOLUME", st.volume, "$NEIGHBOR", st.neighbor).Replace(want.says)
	if got.status != want.status || !regexp.MustCompile("(?s)"+pattern).MatchString(got.text) {
		s.T.Errorf("stack %s: %s\nwant status %d and %q, got status %d and:\n%s", st.name, c.script, want.status, pattern, got.status, got.text)
	}
	for _, apply := range want.changes {
		apply(&st.want)
	}
	if err := s.awaitState(st); err != nil {
		return fmt.Errorf("after %s: %w", c.script, err)
	}
	if st.reset == "" || st.want.Running == 0 {
		return nil
	}
	st.want.Running = 0
	_, err := s.script(st, st.reset)
	return err
}

// script runs a script in the lab's LAN, as in the project of a stack.
func (s *testSwarm) script(st *stack, script string) (string, error) {
	const project = "export STACK=%s COMPOSE_PROJECT_NAME=%[1]s COMPOSE_FILE=%[1]s.yaml VOLUME=%s NEIGHBOR=%s RELEASE=1\n"
	return s.Try(lab.Hub, fmt.Sprintf(project, st.name, st.volume, st.neighbor)+script)
}

func (s *testSwarm) awaitState(st *stack) error {
	return await(func() error {
		now, err := s.observe(st)
		if err != nil {
			return err
		}
		return shellswarm.Check(now == st.want, fmt.Sprintf("the state is %+v, want %+v", now, st.want))
	})
}

// await is like Eventually, which only the test's own goroutine may call.
func await(check func() error) error {
	deadline := time.Now().Add(settleTimeout)
	for {
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(500 * time.Millisecond)
	}
}
