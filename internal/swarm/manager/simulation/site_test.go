package simulation

import (
	"context"
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// staleAfter is two intervals of the stack's standby, and a minute.
	staleAfter = 80 * time.Second
)

// The counts that each run of many lives with automatic failovers must have.
const (
	switched = "automatic failovers of volumes"
	vouched  = "renewals by a witness"
	reopened = "fences that opened again"
	// confirmed is not among them, because clients write each second.
	confirmed = "standbys confirmed without a copy"
)

// site is a stack with an automatic failover, as its clients see it. There is a client beside each node, so that each side of
// a cut has one. The storage's mu guards all fields.
type site struct {
	*storage

	engines      map[string]*fencedEngine // by node
	acknowledged map[string][]*write      // by volume
	outage       time.Duration            // for how long, in sum, some service had no task that served
	failovers    int                      // of volumes
	hasAsked     bool                     // a user has asked for a failover
	gaps         int                      // how often the managers have lost their majority
	failover     string                   // the label skep.failover between the episodes
	lease        time.Duration            // the length that it stands for
	longestLease time.Duration            // that a user has asked for, or a restart may have caused
	withData     map[string]bool          // the results of hasData, by task ID
	// unprotected has the tasks that a user has failed over from although skep reported no lease for them.
	unprotected map[string]bool
}

// runClients writes to each task that serves, once a second, until ctx is done.
func (s *site) runClients(ctx context.Context) {
	for backoff.Sleep(ctx, time.Second) == nil {
		s.mu.Lock()
		answers := 0
		for _, e := range s.engines {
			answers += s.writeTo(e)
		}
		if answers < s.rules.truth().Services.Len() {
			s.outage += time.Second
		}
		s.mu.Unlock()
	}
}

// writeTo writes to the tasks that serve on an engine, and returns their number. s.mu is held.
func (s *site) writeTo(e *fencedEngine) int {
	serving := e.serving()
	for _, t := range serving {
		if !mountsOf(t)[0].writes {
			continue
		}
		volume := mountsOf(t)[0].volume
		w := s.appendTo(e.node, volume, "a client")
		s.onWrite(e.node, t, volume, w)
		s.acknowledged[volume] = append(s.acknowledged[volume], w)
	}
	return len(serving)
}

// checkWriters checks that no task on an engine can serve data that has its home elsewhere. s.mu is held.
func (s *site) checkWriters(e *fencedEngine) {
	for _, t := range e.serving() {
		s.checkAtHome(e, t, "can serve")
	}
}

func (s *site) checkAtHome(e *fencedEngine, t *swarmv1.Task, does string) {
	if !s.hasData(t) || s.unprotected[t.GetId()] {
		return
	}
	for _, m := range mountsOf(t) {
		if home := s.home(m.volume).node; home != "" && home != e.node {
			s.rules.violation("two writers: %s %s %s on %s, and its home is %s", taskName(t), does, m.volume, e.node, home)
		}
	}
}

// hasData is false for the first task with an anonymous volume, until its node has reported that volume. s.mu is held.
func (s *site) hasData(t *swarmv1.Task) bool {
	if len(mountsOf(t)) == 0 {
		return false
	}
	volume := mountsOf(t)[0].volume
	if s.assignments[t.GetId()].promises[volume].bound || s.isHome(t.GetNodeId(), volume) {
		s.withData[t.GetId()] = true
	}
	return s.withData[t.GetId()]
}

// onFailover is called when a round has become the current data of a volume. s.mu is held.
func (s *site) onFailover(was *localvolume.Record, round *standbyCopy) {
	volume := was.Name
	from := was.Node.ID
	s.failovers++
	before := s.rules.before
	former := s.engines[from]
	defer s.checkWriters(former)
	if s.hasAsked && !was.Move.Automatic {
		l := records.LeaseOf(before, volume)
		for t := range before.Tasks.ByNode(from) {
			s.unprotected[t.GetId()] = l == nil || l.State == localvolume.Offered
		}
		s.counts["manual failovers of volumes"]++
		return
	}
	s.counts[switched]++
	for t := range before.Tasks.ByNode(from) {
		for _, m := range mountsOf(t) {
			if writesTo(t, volume) && !round.has(m.volume) && s.isHome(from, m.volume) && s.copyOn(from, m.volume).data != nil {
				s.rules.violation("bad switch: %s has also written to %s, which the copy lacks", taskName(t), m.volume)
			}
		}
	}
	// A home serves for one lease after its last renewal. Without a majority and without its witness, it also serves for the
	// rest of its lease, and the lag leaves that out.
	switch lost := s.servedSince(volume, round); {
	case lost > staleAfter+time.Duration(1+s.gaps)*s.longestLease:
		s.rules.violation("bad switch: %s has served %s for %v after the time of its copy", from, volume, lost)
	case extension.ShutdownOf(before.Nodes.Get(from)) != extension.NoShutdown:
		s.rules.violation("bad switch: writes to %s are given up after a planned stop of %s", volume, from)
	case !slices.ContainsFunc(slices.Collect(before.Services.All()), asksForAuto):
		s.rules.violation("bad switch: no service asks for the failover of %s", volume)
	}
}

// servedSince returns the number of seconds in which clients have written to a volume after a round. s.mu is held.
func (s *site) servedSince(volume string, round *standbyCopy) time.Duration {
	seconds := map[int64]bool{}
	for _, w := range s.acknowledged[volume] {
		if w.at.After(round.time) {
			seconds[w.at.Unix()] = true
		}
	}
	return time.Duration(len(seconds)) * time.Second
}

func asksForAuto(s *swarmv1.Service) bool {
	return skeplabel.FailsOver(s.GetSpec().GetAnnotations())
}

// unserved returns "" if each service has a task that serves.
func (s *site) unserved(view *store.View) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	serves := map[string]bool{}
	for _, e := range s.engines {
		for _, t := range e.serving() {
			if s.isHome(e.node, mountsOf(t)[0].volume) {
				serves[t.GetServiceId()] = true
			}
		}
	}
	if len(serves) < view.Services.Len() {
		return "not all services serve at their home"
	}
	return ""
}

// untold returns "" if each acknowledged write is in the current data, or in a copy that the record of a failover names.
// It must then be of the period that this record reports as lost.
func (s *site) untold(view *store.View) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for volume, all := range s.acknowledged {
		found := map[*write]bool{}
		add := func(node, name string, since time.Time) {
			for w := s.copyOn(node, name).data; w != nil && !w.at.Before(since); w = w.previous {
				found[w] = true
			}
		}
		add(s.home(volume).node, volume, time.Time{})
		for _, f := range records.Failovers(view) {
			if c := records.LostCopies(view, f)[volume]; c != nil {
				add(c.Node.ID, c.Place, f.DataTime)
			}
		}
		if i := slices.IndexFunc(all, func(w *write) bool { return !found[w] }); i >= 0 {
			return fmt.Sprintf("%s lacks %v, and no record of a failover leads to it", volume, all[i])
		}
	}
	return ""
}

// locked calls f with s.mu held.
func (s *site) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}
