package reschedule

import (
	"cmp"
	"slices"
	"time"
)

// hostState is the state of a replica's engine.
type hostState int

const (
	// hostUnknown: the engine may come back soon, was removed from the cluster by an
	// administrator, or has not been probed yet. Its containers are neither changed nor
	// replaced.
	hostUnknown hostState = iota
	hostAnswers
	hostFailed
)

// replica is one of the containers with the same swarm ID: the original, or one that was
// created because the engine of another had failed.
type replica struct {
	id, name, engine string
	host             hostState
	// generation is 0 for a container created by a user, and is incremented by each move.
	generation int
	running    bool
	started    bool // at least once, or is running now
	created    time.Time
	removed    bool // see ContainerRecord.Removed
}

// step is the type of an action on the replicas of a swarm ID.
type step int

const (
	stepMove      step = iota // recreate replaced on an engine that answers
	stepStart                 // start survivor, which was created to replace replaced
	stepSupersede             // stop and rename replaced, because survivor runs in its place, or was removed
	stepDiscard               // remove replaced, which has never run, because survivor exists
)

// action is a step and the replicas that it applies to.
type action struct {
	step               step
	replaced, survivor replica
	run                bool // stepMove: start the new container
}

// decision lists the actions for the replicas of one swarm ID, and the IDs of replicas to hide
// from users because another replica has their name.
type decision struct {
	actions []action
	hidden  []string
}

// decide returns what to do about the replicas of one swarm ID. It is a pure function. At most
// one replica should run, and none is removed unless another one exists on an engine that
// answers, or a user has removed that one.
func decide(replicas []replica) decision {
	d := decideLive(slices.DeleteFunc(slices.Clone(replicas), func(r replica) bool { return r.removed }))
	for _, r := range replicas {
		if !r.removed {
			continue
		}
		d.hidden = append(d.hidden, r.id)
		if r.host == hostAnswers {
			d.actions = append(d.actions, action{step: stepSupersede, replaced: r})
		}
	}
	return d
}

// decideLive is like decide for the replicas that are not removed. It sorts them.
func decideLive(replicas []replica) decision {
	slices.SortFunc(replicas, byPrecedence)
	var answering, failed, unsure []replica
	for _, r := range replicas {
		switch r.host {
		case hostAnswers:
			answering = append(answering, r)
		case hostFailed:
			failed = append(failed, r)
		default:
			unsure = append(unsure, r)
		}
	}
	switch {
	case len(unsure) > 0:
		// The unknown engine can change the result, for example if its replica is running.
		return decision{hidden: otherGenerations(replicas[0], replicas)}
	case len(answering) > 0:
		return resolveDuplicates(answering, failed)
	case len(failed) > 0:
		return decision{
			actions: []action{{step: stepMove, replaced: failed[0], run: shouldRun(failed)}},
			hidden:  otherGenerations(failed[0], failed),
		}
	}
	return decision{}
}

// byPrecedence orders replicas: latest generation first, then running ones, then those that
// have ever run, then the oldest.
func byPrecedence(a, b replica) int {
	return cmp.Or(
		cmp.Compare(b.generation, a.generation),
		trueFirst(a.running, b.running), trueFirst(a.started, b.started),
		a.created.Compare(b.created), cmp.Compare(a.id, b.id))
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// otherGenerations returns the IDs of the replicas of other generations than the visible one.
func otherGenerations(shown replica, replicas []replica) (ids []string) {
	for _, r := range replicas {
		if r.generation != shown.generation {
			ids = append(ids, r.id)
		}
	}
	return ids
}

// shouldRun reports whether one of the replicas is supposed to run. A replacement that was
// never started does not count; the state of the container that it replaces does.
func shouldRun(sorted []replica) bool {
	for _, r := range sorted {
		if r.started || r.running {
			return r.running
		}
	}
	return false
}

// chooseSurvivor returns the replica to keep: the latest that is running, otherwise the latest
// that has ever run, otherwise the original created by the user.
func chooseSurvivor(sorted []replica) replica {
	for _, r := range sorted {
		if r.running {
			return r
		}
	}
	for _, r := range sorted {
		if r.started {
			return r
		}
	}
	return sorted[len(sorted)-1]
}

// resolveDuplicates decides when at least one replica is on an engine that answers.
func resolveDuplicates(answering, failed []replica) decision {
	kept := chooseSurvivor(answering)
	d := decision{hidden: otherGenerations(kept, slices.Concat(answering, failed))}
	for _, r := range answering {
		if r.id == kept.id || r.engine == kept.engine {
			continue
		}
		switch {
		case r.generation == kept.generation:
			// Users can create two containers with the same swarm ID, and those are left alone.
			// Remove only the leftover of a move whose outcome was unknown.
			if r.generation > 0 && !r.started && kept.started && r.name == kept.name {
				d.actions = append(d.actions, action{step: stepDiscard, replaced: r, survivor: kept})
			}
		case !r.started && r.generation > 0:
			d.actions = append(d.actions, action{step: stepDiscard, replaced: r, survivor: kept})
		default:
			d.actions = append(d.actions, action{step: stepSupersede, replaced: r, survivor: kept})
		}
	}
	if len(answering) > 1 || len(failed) == 0 || kept.running {
		return d
	}
	// Only one replica is left. If a replica on the failed engine was running, this one should
	// run: it is a replacement that has not been started yet, or the previous container, whose
	// engine is back.
	source := failed[0]
	replacement := kept.generation > source.generation && !kept.started
	before := kept.generation < source.generation
	if (replacement || before) && shouldRun(failed) {
		d.actions = append(d.actions, action{step: stepStart, replaced: source, survivor: kept})
	}
	return d
}
