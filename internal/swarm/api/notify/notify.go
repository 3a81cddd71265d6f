// Package notify tells people about the faults that the doctor finds. Package ledger decides what to say, and package
// receiver delivers it. This package keeps the messages until they have arrived.
package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/api/doctor"
	"github.com/skep/skep/internal/swarm/api/notify/ledger"
	"github.com/skep/skep/internal/swarm/api/notify/receiver"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// SecretName is the name of the private record with the receivers.
const SecretName = resource.PrivatePrefix + "notify"

const stateKind, stateName = "skep.notify", "skep.notify/state"

// maxWaiting is the number of messages that wait for one receiver. Beyond it, the oldest is dropped.
const maxWaiting = 30

// Notifier sends the messages of one manager.
type Notifier struct {
	Store   func() *store.Store // returns nil without a manager
	Control func(context.Context) (swarmv1.ControlClient, error)
	Send    func(context.Context, receiver.Receiver, receiver.Message) error

	// shared is the leader's state, and alone is about this manager's lack of a leader, which cannot be stored.
	shared, alone state
	stored        []byte // shared, as it was last read
}

// state is what the next leader needs to neither repeat nor forget a message.
type state struct {
	Ledger ledger.Ledger
	Queues []receiver.Queue // sorted by name
}

// Run handles the reports of watch, which is [doctor.Doctor.Watch], until ctx is done. A round takes less time than
// the pause between two reports, so a receiver that hangs delays none.
func (n *Notifier) Run(ctx context.Context, watch func(context.Context, func(doctor.Report))) {
	var round sync.WaitGroup
	defer round.Wait()
	watch(ctx, func(report doctor.Report) {
		round.Wait()
		if replica := n.Store(); replica != nil {
			round.Go(func() { n.handle(ctx, replica.View(), report) })
		}
	})
}

func (n *Notifier) handle(ctx context.Context, view *store.View, report doctor.Report) {
	isForLeader := func(f finding.Finding) bool { return !report.HasNoLeader || f.Check != finding.Quorum || f.Node != "" }
	n.alone = n.advance(ctx, view, n.alone, doctor.Report{Findings: slices.DeleteFunc(slices.Clone(report.Findings), isForLeader)})
	record := view.Resources.ByName(stateName)
	if !report.IsLeader || view.Secrets.ByName(SecretName) == nil {
		return
	}
	// While writes fail, the state in memory is ahead of the record: a leader with a full disk must still send, and once.
	if value := record.GetPayload().GetValue(); !bytes.Equal(value, n.stored) {
		n.shared, n.stored = load(view), value
	}
	n.shared = n.advance(ctx, view, n.shared, report)
	// The write comes last, because a duplicate is better than a loss.
	ctx, cancel := context.WithTimeout(ctx, receiver.Timeout)
	defer cancel()
	if control, err := n.Control(ctx); err == nil {
		value, _ := json.Marshal(n.shared)                                      // cannot fail for these types
		_ = resource.Replace(ctx, control, stateKind, stateName, record, value) // the next round tries again
	}
}

// advance queues the news in a report, and sends each receiver the first message that waits for it.
func (n *Notifier) advance(ctx context.Context, view *store.View, old state, report doctor.Report) state {
	receivers := Receivers(view)
	entries, news := ledger.Decide(old.Ledger, report, time.Now().UTC())
	next := state{entries, old.queuesOf(receivers)}
	// The silence of the heartbeat is the only way to tell that no message gets out.
	works := func(q receiver.Queue) bool { return q.Error == "" && !receivers[q.Name].IsHeartbeat }
	waits := func(q receiver.Queue) bool { return len(q.Waiting) > 0 }
	beats := report.IsLeader && (slices.ContainsFunc(next.Queues, works) || !slices.ContainsFunc(next.Queues, waits))
	var sending sync.WaitGroup
	for i := range next.Queues {
		q := &next.Queues[i]
		to := receivers[q.Name]
		if news != "" && !to.IsHeartbeat {
			q.Waiting = append(q.Waiting[max(0, len(q.Waiting)+1-maxWaiting):], Message(view, news))
		}
		if len(q.Waiting) > 0 {
			sending.Go(func() { q.Record(n.Send(ctx, to, q.Waiting[0])) })
		} else if to.IsHeartbeat && beats {
			sending.Go(func() { q.Record(n.Send(ctx, to, receiver.Message{})) })
		}
	}
	sending.Wait()
	return next
}

// queuesOf returns a queue for each of the receivers, and no other.
func (s state) queuesOf(receivers map[string]receiver.Receiver) (all []receiver.Queue) {
	for _, name := range slices.Sorted(maps.Keys(receivers)) {
		q := receiver.Queue{Name: name}
		if i := slices.IndexFunc(s.Queues, func(q receiver.Queue) bool { return q.Name == name }); i >= 0 {
			q = s.Queues[i]
		}
		all = append(all, q)
	}
	return all
}

func load(view *store.View) (s state) {
	_ = json.Unmarshal(view.Resources.ByName(stateName).GetPayload().GetValue(), &s) // without a record, it starts anew
	return s
}

// Receivers returns the receivers by their names.
func Receivers(view *store.View) map[string]receiver.Receiver {
	return resource.DecodePrivate[receiver.Receiver](view.Secrets.ByName(SecretName))
}

// Queues returns the queues of all receivers, as the leader has stored them.
func Queues(view *store.View) []receiver.Queue { return load(view).queuesOf(Receivers(view)) }

// Findings returns a fault for each receiver whose last attempt has failed.
func Findings(view *store.View) (all []finding.Finding) {
	for _, q := range Queues(view) {
		if q.Error != "" {
			all = append(all, finding.Finding{
				Check: finding.Notify, Subject: q.Name, Cause: fmt.Sprintf("The receiver %s fails: %s.", q.Name, q.Error),
				Remedy: "skep keeps trying. Check it with skep notify test " + q.Name + " on the leader, or remove it.",
			})
		}
	}
	return all
}

// Message returns a message from the swarm. Swarms have no names, so its ID and its managers tell which one it is.
func Message(view *store.View, text string) receiver.Message {
	var managers []string
	for node := range view.Nodes.ByRole(swarmv1.NodeRole_MANAGER) {
		managers = append(managers, words.Printable(node.GetDescription().GetHostname()))
	}
	slices.Sort(managers)
	headline, _, _ := strings.Cut(text, "\n")
	headline, _, _ = strings.Cut(headline, ". ")
	title := fmt.Sprintf("[swarm %.6s on %s] ", view.Cluster().GetId(), words.List(words.First(managers, 3)))
	return receiver.Message{Title: title + words.Shorten(headline, 100), Text: text}
}
