//go:build linux

package oddstacks_test

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/test/shellswarm"
)

// state is what the commands can change about a stack.
type state struct {
	Services int
	// Running counts its running tasks.
	Running int
	// Release is the variable RELEASE of the service app.
	Release string
	// Home is the node with the current copy of its volume. It is empty if the swarm tracks none.
	Home string
	// Row is the content of a file in that copy, or else in the copy on n1.
	Row string
	// NeighborRuns is set while the other stack on its volume has its task.
	NeighborRuns bool
}

// change is an effect of a command.
type change func(*state)

func running(tasks int) change   { return func(s *state) { s.Running = tasks } }
func release(name string) change { return func(s *state) { s.Release = name } }
func home(node string) change    { return func(s *state) { s.Home = node } }
func row(content string) change  { return func(s *state) { s.Row = content } }

func removed(s *state) {
	s.Services = 0
	s.Running = 0
	s.Release = ""
}

func deleted(s *state) {
	s.Home = ""
	s.Row = ""
}

// observe returns the present state of a stack. It reads the data from the node's disk, so that needs no task.
func (s *testSwarm) observe(st *stack) (now state, _ error) {
	var services []swarm.Service
	if err := labtest.Get(s.Host(s.Manager), "/services?status=true", &services); err != nil {
		return now, err
	}
	for _, service := range services {
		switch service.Spec.Labels[swarmv1.LabelStack] {
		case st.name:
			now.Services++
			now.Running += int(service.ServiceStatus.RunningTasks)
			now.Release = cmp.Or(releaseOf(service), now.Release)
		case st.neighbor:
			now.NeighborRuns = service.ServiceStatus.RunningTasks == 1
		}
	}
	if st.volume == "" {
		return now, nil
	}
	volume, err := s.volumeOf(st)
	if err != nil {
		return now, err
	}
	if volume.Current != nil {
		now.Home = volume.Current.Node.Hostname
	}
	node := cmp.Or(now.Home, "n1")
	content, err := s.Try(node, fmt.Sprintf("[ ! -e %s ] || cat %[1]s", s.rowFile(st, node)))
	now.Row = content
	return now, err
}

// volumeOf returns the volume of a stack, or the zero value if the swarm has none.
func (s *testSwarm) volumeOf(st *stack) (volumestatus.Volume, error) {
	var volumes []volumestatus.Volume
	err := labtest.Get(s.Host(s.Manager), volumestatus.Path+"?size=false", &volumes)
	for _, v := range volumes {
		if v.Name == st.volume {
			return v, nil
		}
	}
	return volumestatus.Volume{}, err
}

// checkStandby returns an error unless the node that is not the home has a standby of a stack's volume.
func (s *testSwarm) checkStandby(st *stack) error {
	volume, err := s.volumeOf(st)
	if err != nil {
		return err
	}
	isReady := volume.Standby.HasCopy() && volume.Standby.Node.Hostname != st.want.Home
	return shellswarm.Check(isReady, fmt.Sprintf("the standby is %+v", volume.Standby))
}

func releaseOf(service swarm.Service) string {
	for _, variable := range service.Spec.TaskTemplate.ContainerSpec.Env {
		if value, isRelease := strings.CutPrefix(variable, "RELEASE="); isRelease {
			return value
		}
	}
	return ""
}

// writeRow changes the data of a stack, as its application would.
func (s *testSwarm) writeRow(st *stack, content string) error {
	if st.volume == "" {
		return nil
	}
	st.want.Row = content
	node := cmp.Or(st.want.Home, "n1")
	_, err := s.Try(node, fmt.Sprintf("printf %s >%s", content, s.rowFile(st, node)))
	return err
}

func (s *testSwarm) rowFile(st *stack, node string) string {
	return s.dockerRoots[node] + "/volumes/" + st.volume + "/_data/row"
}
