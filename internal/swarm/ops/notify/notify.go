// Package notify tells people about the faults that the doctor finds. Package ledger decides what to say, and package
// receiver delivers it. This package keeps the messages until they have arrived.
package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/ops/notify/ledger"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// writeTimeout limits a write of the state. It is shorter than the pause between two reports.
const writeTimeout = 10 * time.Second

// Notifier sends the messages of one manager.
//
// Each report of the doctor begins a round, which queues the news and starts at most one attempt for each receiver. An
// attempt may last many rounds. It has its own goroutine, so it holds up only the messages of its own receiver. All
// other work, and all unexported fields, belong to the loop that Run starts.
type Notifier struct {
	Store   func() *store.Store // returns nil without a manager
	Control func(context.Context) (swarmv1.ControlClient, error)
	Send    func(context.Context, receiver.Receiver, receiver.Message) (receiver.Refusals, error)

	// shared is the leader's state, and alone is about this manager's lack of a leader, which cannot be stored.
	shared, alone state
	// read is the record of shared as it was last read, and written is the value of the last write, even if that has failed.
	read, written []byte
	// mayWrite is true if this manager leads, and no write has failed in this round.
	mayWrite bool

	running map[slot]*delivery
	ended   chan *delivery
	workers sync.WaitGroup
}

// slot identifies a queue. It has at most one delivery at a time.
type slot struct {
	state *state
	name  string
}

// delivery is an attempt that has been started.
type delivery struct {
	slot    slot
	attempt receiver.Attempt
	cancel  context.CancelFunc

	// These are the results of Send.
	refused receiver.Refusals
	err     error
}

// Run handles the reports of watch, which is [doctor.Doctor.Watch], until ctx is done. It never blocks watch.
func (n *Notifier) Run(ctx context.Context, watch func(context.Context, func(doctorreport.Report))) {
	ctx, cancel := context.WithCancel(ctx)
	defer n.workers.Wait()
	defer cancel()
	n.running = map[slot]*delivery{}
	n.ended = make(chan *delivery)
	reports := make(chan doctorreport.Report, 1) // a new report replaces one that still waits
	n.workers.Go(func() {
		panics.Loop(ctx, "plan notifications", func(context.Context) { n.loop(ctx, reports) })
	})
	watch(ctx, func(report doctorreport.Report) {
		select {
		case <-reports:
		default:
		}
		reports <- report
	})
}

func (n *Notifier) loop(ctx context.Context, reports <-chan doctorreport.Report) {
	for {
		select {
		case report := <-reports:
			n.beginRound(ctx, report)
		case d := <-n.ended:
			n.record(d)
		case <-ctx.Done():
			return
		}
		n.save(ctx)
	}
}

func (n *Notifier) beginRound(ctx context.Context, report doctorreport.Report) {
	n.mayWrite = false
	replica := n.Store()
	if replica == nil {
		return
	}
	view := replica.View()
	n.cancelObsolete(Receivers(view))
	isForLeader := func(f finding.Finding) bool { return !report.HasNoLeader || f.Check != finding.Quorum || f.Node != "" }
	ownFindings := slices.DeleteFunc(slices.Clone(report.Findings), isForLeader)
	n.advance(ctx, view, &n.alone, doctorreport.Report{Findings: ownFindings, Coverage: report.Coverage})
	if !report.IsLeader || view.Secrets.ByName(SecretName) == nil {
		return
	}
	n.mayWrite = true
	n.refresh(view)
	n.advance(ctx, view, &n.shared, report)
}

// cancelObsolete ends the deliveries to receivers that have been removed or replaced.
func (n *Notifier) cancelObsolete(receivers map[string]receiver.Receiver) {
	for key, d := range n.running {
		if !receivers[key.name].IsSame(d.attempt.Receiver) {
			d.cancel()
			delete(n.running, key)
		}
	}
}

// advance queues the news in a report, and starts the attempts that are due.
func (n *Notifier) advance(ctx context.Context, view *store.View, s *state, report doctorreport.Report) {
	now := time.Now().UTC()
	receivers := Receivers(view)
	s.updateQueues(receivers)
	entries, news := ledger.Decide(s.Ledger, report, now)
	s.Ledger = entries
	// The silence of the heartbeat is the only way to tell that no message gets out.
	beats := report.IsLeader && !s.isCutOff(receivers)
	for i := range s.Queues {
		q := &s.Queues[i]
		to := receivers[q.Name]
		if to.IsHeartbeat && !beats {
			continue
		}
		if news != "" && !to.IsHeartbeat {
			q.Add(Message(view, news))
		}
		key := slot{state: s, name: q.Name}
		attempt, isDue := q.Next(to, now)
		if isDue && n.running[key] == nil {
			n.start(ctx, key, attempt)
		}
	}
}

// start begins a delivery. It goes on if the manager stops leading: the server may have the message already, and the
// manager may lead again.
func (n *Notifier) start(ctx context.Context, key slot, attempt receiver.Attempt) {
	ctx, cancel := context.WithCancel(ctx)
	d := &delivery{slot: key, attempt: attempt, cancel: cancel}
	n.running[key] = d
	n.workers.Go(func() {
		defer cancel()
		d.err = panics.Contain(ctx, panics.Work{Name: "send a notification"}, func(ctx context.Context) (err error) {
			d.refused, err = n.Send(ctx, attempt.Receiver, attempt.Message)
			return err
		})
		select {
		case n.ended <- d:
		case <-ctx.Done():
		}
	})
}

// record applies the results of a delivery to its queue, unless the receiver has been removed or replaced.
func (n *Notifier) record(d *delivery) {
	if replica := n.Store(); replica != nil {
		view := replica.View()
		n.cancelObsolete(Receivers(view))
		n.refresh(view)
	}
	if n.running[d.slot] != d {
		return
	}
	delete(n.running, d.slot)
	if q := d.slot.state.queue(d.slot.name); q != nil {
		q.Record(d.attempt, d.refused, d.err, time.Now().UTC())
	}
}

// refresh loads the shared state if another manager has written it. Otherwise the state in memory is the newer one,
// because writes may have failed: a leader with a full disk must still send, and once.
func (n *Notifier) refresh(view *store.View) {
	value := view.Resources.ByName(stateName).GetPayload().GetValue()
	if bytes.Equal(value, n.read) {
		return
	}
	if n.written == nil || !bytes.Equal(value, n.written) {
		n.shared = load(view)
	}
	n.read = value
	n.written = nil
}

// save stores the shared state if it has changed. After a failure, the next round tries again.
func (n *Notifier) save(ctx context.Context) {
	replica := n.Store()
	if !n.mayWrite || replica == nil || ctx.Err() != nil {
		return
	}
	view := replica.View()
	n.refresh(view)
	value, _ := json.Marshal(n.shared) // cannot fail for these types
	if bytes.Equal(value, n.read) {
		return
	}
	n.written = value
	if err := n.write(ctx, view.Resources.ByName(stateName), value); err != nil {
		n.mayWrite = false
	}
	n.refresh(replica.View())
}

func (n *Notifier) write(ctx context.Context, old *swarmv1.Resource, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	control, err := n.Control(ctx)
	if err != nil {
		return err
	}
	return resource.Replace(ctx, control, stateKind, stateName, old, value)
}
