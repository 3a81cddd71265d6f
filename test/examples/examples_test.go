//go:build linux

package examples_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/shellswarm"
)

// TestExamples shares one swarm. Patroni is last, since it cuts the power of a machine.
func TestExamples(t *testing.T) {
	shared := shellswarm.New(t, lab.Config{}, 3)
	shared.Form(3)
	shared.Must(os.CopyFS(shared.Dir, os.DirFS("testdata")))
	shared.Must(os.CopyFS(filepath.Join(shared.Dir, "examples"), os.DirFS("../../examples")))
	run := func(name string, test func(swarm)) {
		t.Run(name, func(t *testing.T) {
			s := *shared
			s.T = t
			test(swarm{&s})
		})
	}
	run("two stacks answer behind one router", testRouter)
	run("Patroni loses no acknowledged write with the machine of its primary", testPatroni)
}

// swarm is the shared swarm, which reports to one subtest.
type swarm struct{ *shellswarm.Swarm }

// standIn makes an image with images.sh on the first manager. The managers copy it to the nodes that need it.
func (s swarm) standIn(image, path string) {
	s.T.Helper()
	s.Run("DOCKER_HOST=" + s.Lab.Machines()[0].Host() + " sh images.sh " + image + " " + path)
}

// deploy runs a script that deploys stacks. Their plans must have no warning.
func (s swarm) deploy(script string) {
	s.T.Helper()
	out := s.Run(script)
	s.T.Log(out)
	if strings.Contains(out, "WARNING") {
		s.T.Error("the plan has a warning")
	}
}

// explainFailure logs the tasks and the output of some stacks if the test has failed. Call it with defer: commands
// cannot run in a cleanup.
func (s swarm) explainFailure(stacks ...string) {
	if !s.T.Failed() {
		return
	}
	for _, stack := range stacks {
		// An error is part of the output.
		out, _ := s.Try(lab.Hub, "docker stack ps --no-trunc "+stack+"; timeout 30 $SKEP logs --tail 60 --stack "+stack)
		s.T.Log(out)
	}
}

// need skips the test unless some programs are installed.
func (s swarm) need(programs ...string) {
	s.T.Helper()
	for _, name := range programs {
		labtest.Program(s.T, name)
	}
}
