package takeover

import (
	"context"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/takeover/loop"
)

// Options say what the managers of the swarm shall be.
type Options struct {
	// Managers is how many managers skep shall provide; 0 means as many as there were engines.
	Managers int
	// Port is the port on which managers listen. OtherPort is the one that skep uses while this
	// machine's engine has the first.
	Port, OtherPort string
	// Back moves the managers from skep to the engines.
	Back bool
}

// changer makes the changes of a takeover, in a real swarm or in a dry run. All can be repeated.
type changer interface {
	// setOpen allows or forbids managers of both kinds.
	setOpen(ctx context.Context, open bool) error
	updateNode(ctx context.Context, n *api.Node, spec api.NodeSpec) error
	// join, listen and leave apply to this machine's skep.
	join(ctx context.Context) error
	listen(ctx context.Context, port string) error
	leave(ctx context.Context) error
}

// planner decides this machine's next step. It changes nothing itself: the steps call change.
type planner struct {
	*swarm
	Options
	change changer
}

// next returns one step, or none if the managers are as wanted.
func (p planner) next() []loop.Step {
	if p.Back {
		return p.back()
	}
	return p.forth()
}

// forth returns the next step from managers that are engines to managers run by skep.
func (p planner) forth() []loop.Step {
	engines, own := p.engineManagers(), p.node(p.skep)
	if len(engines) > 0 {
		if !p.open {
			return p.openTakeover()
		}
		if p.skep == "" {
			return p.joinSwarm()
		}
		if next := p.getReady(own); next != nil {
			return next
		}
		if missing := p.wanted() - len(p.ready()); missing > 0 {
			return waitFor("skep on %d more of the machines that are to manage the swarm: "+
				"run skep takeover there, too", missing)
		}
		return p.retire(engines, p.skepManagers(), skeplabel.TakeoverManager)
	}
	switch {
	case !isManager(own):
		return nil
	case portOf(own) != p.Port:
		return p.moveToPort(p.Port)
	case p.open:
		return p.closeTakeover()
	case mark(own) != "":
		return p.setMark(own, "", "Cleaning up.")
	}
	return nil
}

// getReady returns the next step until this machine's skep is a manager with the whole state.
func (p planner) getReady(own *api.Node) []loop.Step {
	switch {
	case own == nil:
		return waitFor("this machine's skep to appear in the swarm")
	case own.Spec.Role != api.NodeRoleManager:
		return p.promote(own)
	case !isReachable(own):
		return waitFor("this machine's skep to become a manager")
	case mark(own) != skeplabel.TakeoverReady:
		return p.setMark(own, skeplabel.TakeoverReady, "This machine's skep has the whole state of the swarm.")
	}
	return nil
}

// ready returns the managers run by skep that have the whole state.
func (p planner) ready() []*api.Node {
	return p.filter(func(n *api.Node) bool { return isSkep(n) && isManager(n) && mark(n) == skeplabel.TakeoverReady })
}

// wanted returns how many managers skep shall provide.
func (p planner) wanted() int {
	if p.Managers > 0 {
		return p.Managers
	}
	return len(p.filter(func(n *api.Node) bool {
		return !isSkep(n) && (isManager(n) || mark(n) == skeplabel.TakeoverManager)
	}))
}

// retire returns the next step until none of these managers is left: one at a time, the leader last.
// All that stay must be up: the last ones could not elect a leader without each other.
func (p planner) retire(managers, stay []*api.Node, value string) []loop.Step {
	for _, n := range stay {
		if !isReachable(n) {
			return waitFor("manager %s to be reachable", name(n))
		}
	}
	var next *api.Node
	for _, n := range managers {
		switch {
		case n.Spec.Role != api.NodeRoleManager:
			return waitFor("%s to become a worker", name(n))
		case next == nil || isLeader(next):
			next = n
		}
	}
	return p.update(next, api.NodeRoleWorker, value, "Demoting "+name(next)+". Its tasks go on.")
}

// back returns the next step from managers run by skep to the engines that were managers before.
func (p planner) back() []loop.Step {
	former, own := p.formerManagers(), p.node(p.skep)
	if managers := p.skepManagers(); len(managers) > 0 {
		if !p.open {
			return p.openTakeover()
		}
		if isManager(own) && mark(own) != skeplabel.TakeoverReturns {
			return p.setMark(own, skeplabel.TakeoverReturns, "This machine's skep is ready to be replaced.")
		}
		// While only one engine is a manager, the failure of its machine could cost the majority. So none
		// begins before all can go on.
		others := p.filter(func(n *api.Node) bool {
			stays := isManager(n) && n.Spec.Role == api.NodeRoleManager
			return stays && isSkep(n) && mark(n) != skeplabel.TakeoverReturns
		})
		if len(others) > 0 {
			return waitFor("%s: run skep takeover --back there, too", names(others))
		}
		for _, n := range former {
			if next := p.reinstate(n, managers); next != nil {
				return next
			}
		}
		return p.retire(managers, p.engineManagers(), "")
	}
	switch {
	case p.skep != "":
		return step("Leaving the swarm with this machine's skep.", p.change.leave)
	case p.open:
		return p.closeTakeover()
	}
	return nil
}

// reinstate returns the next step until an engine is a manager again. Only one machine's skep gives up
// its port at a time: an engine that is promoted may ask the address by which it once joined.
func (p planner) reinstate(n *api.Node, managers []*api.Node) []loop.Step {
	if isReachable(n) {
		return nil
	}
	for _, m := range managers {
		switch {
		case portOf(m) != p.Port || hostOf(m.ManagerStatus.Addr) != n.Status.Addr:
		case m.ID == p.skep:
			return p.moveToPort(p.OtherPort)
		default:
			return waitFor("skep on %s to give port %s back to its engine", name(m), p.Port)
		}
	}
	if n.Spec.Role != api.NodeRoleManager {
		return p.promote(n)
	}
	return waitFor("%s to become a manager", name(n))
}

func step(text string, do func(context.Context) error) []loop.Step {
	return []loop.Step{{Before: text, Do: func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return do(ctx)
	}}}
}

func waitFor(format string, args ...any) []loop.Step {
	return loop.Wait("Waiting for "+format+".", args...)
}

func (p planner) openTakeover() []loop.Step {
	return step("Allowing Docker Engines and skep to manage the swarm together.", func(ctx context.Context) error {
		return p.change.setOpen(ctx, true)
	})
}

func (p planner) closeTakeover() []loop.Step {
	return step("Closing the takeover.", func(ctx context.Context) error { return p.change.setOpen(ctx, false) })
}

func (p planner) joinSwarm() []loop.Step {
	return step("Joining this machine's skep as a manager that runs no tasks.", p.change.join)
}

func (p planner) moveToPort(port string) []loop.Step {
	return step("Moving this machine's skep to port "+port+".", func(ctx context.Context) error {
		return p.change.listen(ctx, port)
	})
}

func (p planner) promote(n *api.Node) []loop.Step {
	return p.update(n, api.NodeRoleManager, mark(n), "Promoting "+name(n)+".")
}

func (p planner) setMark(n *api.Node, value, text string) []loop.Step {
	return p.update(n, n.Spec.Role, value, text)
}

// update returns the step that sets the role and the mark of a node.
func (p planner) update(n *api.Node, role api.NodeRole, value, text string) []loop.Step {
	spec := withMark(n.Spec, value)
	spec.Role = role
	return step(text, func(ctx context.Context) error { return p.change.updateNode(ctx, n, spec) })
}
