//go:build linux

package replacing_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
)

// swarm has three machines with the image tiny:1.
type swarm struct{ *shellswarm.Swarm }

func newMachines(t *testing.T) swarm {
	t.Helper()
	labtest.Skip(t)
	cfg := lab.Config{Images: []string{programs.TinyImage(t, "tiny:1")}, DockerdFlags: labtest.NoFirewall()}
	s := swarm{shellswarm.New(t, cfg, 3)}
	s.ScriptEnv = []string{"NO_PROXY=*", "RESTIC_PASSWORD=password"}
	return s
}

// skep runs a command of skep, and returns its output. With a leading "!", the command must fail.
func (s swarm) skep(args string) string {
	s.T.Helper()
	script := "$SKEP " + args
	if rest, mustFail := strings.CutPrefix(args, "! "); mustFail {
		script = "! $SKEP " + rest
	}
	out := s.Run(script)
	s.T.Logf("%s\n%s", script, out)
	return out
}

// deploy deploys a Compose file with a service db. mounts are those of the service, and rest is the rest of the file.
func (s swarm) deploy(stack, mounts, rest string) string {
	s.T.Helper()
	const service = `services:
  db:
    image: "tiny:1"
    pull_policy: never
    command: [tiny, sleep]
    network_mode: bridge
    volumes: [%s]
    deploy: {placement: {constraints: [node.hostname!=n1]}}
%s
`
	s.Must(os.MkdirAll(filepath.Join(s.Dir, stack), 0o700))
	s.Must(os.WriteFile(filepath.Join(s.Dir, stack, "compose.yaml"), fmt.Appendf(nil, service, mounts, rest), 0o600))
	return s.skep("deploy --yes -f " + stack + "/compose.yaml " + stack)
}

// write puts a text into the file row of some mounts of a stack.
func (s swarm) write(stack, text string, mounts ...string) {
	s.T.Helper()
	for _, mount := range mounts {
		s.Until(fmt.Sprintf("docker exec %s_db.1 tiny write %s/row %s", stack, mount, text))
	}
}

// wantRows waits until a stack runs on a node, and checks the file row of some mounts.
func (s swarm) wantRows(stack, node, text string, mounts ...string) {
	s.T.Helper()
	s.Until(fmt.Sprintf("docker service ps -f desired-state=running %s_db | grep ' %s .*Running .*Running'", stack, node))
	for _, mount := range mounts {
		s.want(s.Until(fmt.Sprintf("docker exec %s_db.1 tiny cat %s/row", stack, mount)), "^"+text+`\s*$`)
	}
}

// awaitStandby waits until the standby of a volume is on a node, and has all that was written before.
func (s swarm) awaitStandby(volume, node string) (found *volumestatus.Standby) {
	s.T.Helper()
	since := time.Now()
	s.Eventually(func() error {
		var all []volumestatus.Volume
		if err := labtest.Get(s.Host(s.Manager), volumestatus.Path+"?size=false", &all); err != nil {
			return err
		}
		for _, v := range all {
			if v.Name == volume {
				found = v.Standby
			}
		}
		isNew := found.HasCopy() && found.Time.After(since) && found.Node.Hostname == node
		return shellswarm.Check(isNew, fmt.Sprintf("the standby is %+v", found))
	})
	return found
}

// failOver cuts the power of a stack's home, and goes on with its standby. It returns what the command has printed.
func (s swarm) failOver(stack, home string) string {
	s.T.Helper()
	s.Crash(home)
	s.Until("docker node ls | grep '" + home + " .*Down'")
	return s.skep("volume failover --yes --stack " + stack)
}

func (s swarm) awaitReady() {
	s.T.Helper()
	s.Until("[ $(docker node ls | grep -c Ready) = 3 ] && docker info | grep -c 'Status: Healthy' | grep 3")
}

func (s swarm) want(text, pattern string) {
	s.T.Helper()
	if !regexp.MustCompile(pattern).MatchString(text) {
		s.T.Fatalf("%q is missing in:\n%s", pattern, text)
	}
}
