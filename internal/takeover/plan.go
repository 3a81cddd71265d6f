package takeover

import (
	"fmt"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/extension"
)

// Options say what the managers of the swarm shall be.
type Options struct {
	// Managers is how many managers skep shall provide; 0 means as many as there were engines.
	Managers int
	// Port is the port on which managers listen. OtherPort is the one that skep uses while this
	// machine's engine has the first.
	Port, OtherPort string
}

// action is what one step does.
type action int

const (
	done    action = iota
	wait           // for other machines, or for the swarm to follow a step
	open           // allow managers of both kinds
	join           // let this machine's skep join as a manager
	promote        // make a node a manager
	demote         // make a manager a worker
	setMark        // set the node's label swarmv1.LabelTakeover
	listen         // let this machine's skep listen on another port
	leave          // let this machine's skep leave the swarm
	unlock         // give this machine's manager the key of the locked swarm
	closed         // allow managers of one kind only
)

// step is the next thing to do.
type step struct {
	action action
	node   *api.Node // of promote, demote and setMark
	value  string    // the port of listen, and the value of setMark
	reason string    // what wait waits for
}

func waitFor(format string, args ...any) step {
	return step{action: wait, reason: fmt.Sprintf(format, args...)}
}

// forth returns the next step from managers that are engines to managers run by skep.
func forth(s *swarm, o Options) step {
	engines, own := s.managers(false), s.node(s.skep)
	if len(engines) > 0 {
		if !s.open {
			return step{action: open}
		}
		if s.skep == "" {
			return step{action: join}
		}
		if next, ready := getReady(own); !ready {
			return next
		}
		if missing := o.wanted(s) - len(s.ready()); missing > 0 {
			return waitFor("skep on %d more of the machines that are to manage the swarm: run skep takeover there, too", missing)
		}
		return retire(engines, s.managers(true), extension.TakeoverManager)
	}
	switch {
	case !isManager(own):
		return step{action: done}
	case portOf(own) != o.Port:
		return step{action: listen, value: o.Port}
	case s.open:
		return step{action: closed}
	case mark(own) != "":
		return step{action: setMark, node: own}
	}
	return step{action: done}
}

// getReady returns the next step until this machine's skep is a manager with the whole state.
func getReady(own *api.Node) (next step, ready bool) {
	switch {
	case own == nil:
		return waitFor("this machine's skep to appear in the swarm"), false
	case own.Spec.Role != api.NodeRoleManager:
		return step{action: promote, node: own}, false
	case !isReachable(own):
		return waitFor("this machine's skep to become a manager"), false
	case mark(own) != stateReady:
		return step{action: setMark, node: own, value: stateReady}, false
	}
	return step{}, true
}

// ready returns the managers run by skep that have the whole state.
func (s *swarm) ready() []*api.Node {
	return s.filter(func(n *api.Node) bool { return isSkep(n) && isManager(n) && mark(n) == stateReady })
}

// wanted returns how many managers skep shall provide.
func (o Options) wanted(s *swarm) int {
	if o.Managers > 0 {
		return o.Managers
	}
	return len(s.filter(func(n *api.Node) bool {
		return !isSkep(n) && (isManager(n) || mark(n) == extension.TakeoverManager)
	}))
}

// retire returns the next step until none of these managers is left: one at a time, the leader last.
// All that stay must be up: the last ones could not elect a leader without each other.
func retire(managers, stay []*api.Node, value string) step {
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
	return step{action: demote, node: next, value: value}
}

// back returns the next step from managers run by skep to the engines that were managers before.
func back(s *swarm, o Options) step {
	former, own := s.formerManagers(), s.node(s.skep)
	if managers := s.managers(true); len(managers) > 0 {
		if !s.open {
			return step{action: open}
		}
		if isManager(own) && mark(own) != stateReturns {
			return step{action: setMark, node: own, value: stateReturns}
		}
		// While only one engine is a manager, the failure of its machine could cost the majority. So none
		// begins before all can go on.
		others := s.filter(func(n *api.Node) bool {
			return isSkep(n) && isManager(n) && n.Spec.Role == api.NodeRoleManager && mark(n) != stateReturns
		})
		if len(others) > 0 {
			return waitFor("%s: run skep takeover --back there, too", names(others))
		}
		for _, n := range former {
			if next, ready := reinstate(s, n, managers, o); !ready {
				return next
			}
		}
		return retire(managers, s.managers(false), "")
	}
	switch {
	case s.skep != "":
		return step{action: leave, node: own}
	case s.open:
		return step{action: closed}
	}
	return step{action: done}
}

// reinstate returns the next step until an engine is a manager again. Only one machine's skep gives up
// its port at a time: an engine that is promoted may ask the address by which it once joined.
func reinstate(s *swarm, n *api.Node, managers []*api.Node, o Options) (next step, ready bool) {
	if isReachable(n) {
		return step{}, true
	}
	for _, m := range managers {
		switch {
		case portOf(m) != o.Port || hostOf(m.ManagerStatus.Addr) != n.Status.Addr:
		case m.ID == s.skep:
			return step{action: listen, value: o.OtherPort}, false
		default:
			return waitFor("skep on %s to give port %s back to its engine", name(m), o.Port), false
		}
	}
	if n.Spec.Role != api.NodeRoleManager {
		return step{action: promote, node: n}, false
	}
	return waitFor("%s to become a manager", name(n)), false
}
