package create

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// keepHome restricts a new container of a swarm to the manager's own node, if it uses a part of that machine or
// the manager has RunHere. Expressions and names of the form NODE/name take precedence.
//
// A container may also need a volume, a network or a container of another node. It is then refused if it uses a
// part of the machine, which the other node would replace with its own in silence. Otherwise it goes there.
func (cr *Creator) keepHome(r *Request) error {
	if cr.cluster.Config.OwnNode == nil || r.RescheduledID != "" || r.namesNode {
		return nil
	}
	home, homeErr := cr.homeOf(r)
	r.machinePart = r.usedMachinePart(home)
	if r.machinePart == "" && (!cr.cluster.Config.RunHere || r.HasExpressions()) {
		return nil
	}
	if r.HasExpressions() {
		if admitted, err := cr.cluster.Admits(&r.Request, home); err != nil || !admitted {
			return err
		}
	}
	if homeErr != nil {
		return r.explainHome(homeErr)
	}
	r.Home = home
	data, err := cr.cluster.DataElsewhere(&r.Request)
	if err != nil {
		return err
	}
	elsewhere := cmp.Or(r.Excluded(home), data)
	switch {
	case elsewhere != "" && r.machinePart != "":
		return r.explainHome(state.Invalidf("%s", elsewhere))
	case elsewhere != "":
		r.Home = nil
		if data != "" {
			r.warnings = append(r.warnings, "the container is not on this machine, because "+data)
		}
		return nil
	}
	r.warnAboutMachinePart(cr.cluster.IsOwn(home))
	return r.Restrict([]*engine.Engine{home}, "this machine")
}

// homeOf returns the manager's own engine, or that of the container which Compose replaces: a project's
// directories and data are where it has run so far.
func (cr *Creator) homeOf(r *Request) (*engine.Engine, error) {
	old, err := cr.cluster.Container(r.Labels[labelComposeReplace])
	if err == nil && old.Engine.Answers() && !cr.cluster.IsOwn(old.Engine) && r.Excluded(old.Engine) == "" {
		return old.Engine, nil
	}
	return cr.cluster.OwnEngine()
}

func (r *Request) warnAboutMachinePart(own bool) {
	if r.machinePart == "" {
		return
	}
	if !own {
		r.warnings = append(r.warnings, fmt.Sprintf("the container replaces one on node %s, so %s refers to that node",
			r.Home.Name(), r.machinePart))
	}
	if state.IsRescheduled(r.Labels) {
		r.warnings = append(r.warnings, "if the container moves to another node, "+r.machinePart+" refers to that node")
	}
}

// explainHome adds to an error why no other node was considered.
func (r *Request) explainHome(err error) error {
	return fmt.Errorf("%w\nthe container stays on the machine that was asked because of %s; "+
		"to run it on another node, add -e constraint:node==NAME", err, cmp.Or(r.machinePart, "skep daemon --run-here"))
}

// explainPlacement adds the restrictions that the user has not written to an error of placement.
func (cr *Creator) explainPlacement(r *Request, err error) error {
	if _, unplaceable := errors.AsType[*placement.UnplaceableError](err); !unplaceable {
		return err
	}
	if r.Home != nil {
		return r.explainHome(err)
	}
	if e := cr.cluster.ExcludedChoice(&r.Request); e != nil {
		why := r.Excluded(e)
		if !e.Answers() { // which also excludes it from the holders of images and networks
			why = "it does not answer"
		}
		err = fmt.Errorf("%w\nnode %s was not considered, because %s", err, e.Name(), why)
	}
	for _, p := range r.plugins {
		err = fmt.Errorf("%w\nonly nodes with %s were considered", err, p)
	}
	if nodes := cr.cluster.InactiveFor(&r.Request); len(nodes) > 0 {
		err = fmt.Errorf("%w\nnode %s is drained or paused, and takes no new containers; "+
			"to change that, run docker node update --availability active %s", err, state.SomeOf(nodes), nodes[0])
	}
	if nodes := cr.cluster.ReadOnlyFor(&r.Request); len(nodes) > 0 {
		err = fmt.Errorf("%w\nnode %s takes no containers from managers; to change that, "+
			"start its skep daemon with --engine-api full", err, state.SomeOf(nodes))
	}
	if nodes := cr.cluster.SilentFor(&r.Request); len(nodes) > 0 {
		err = fmt.Errorf("%w\nnode %s does not answer, and was not considered", err, state.SomeOf(nodes))
	}
	if nodes := cr.cluster.Unreached(); len(nodes) > 0 {
		err = fmt.Errorf("%w\nthis manager has not reached node %s yet, so it was not considered",
			err, state.SomeOf(nodes))
	}
	return err
}

// usedMachinePart names an option of the container that has another meaning on each machine, or returns "".
// home, which may be nil, is the engine whose volumes count.
func (r *Request) usedMachinePart(home *engine.Engine) string {
	if part := r.machineOptions().machinePart(r.Volumes); part != "" || home == nil {
		return part
	}
	for _, v := range home.Volumes() {
		if slices.Contains(r.Volumes, v.Name) && mountsMachinePath(v.Driver, state.VolumeOptions(v)) {
			return "the device of volume " + v.Name
		}
	}
	return ""
}
