package notify

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/ops/notify/ledger"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// SecretName is the name of the private record with the receivers.
const SecretName = resource.PrivatePrefix + "notify"

const (
	stateKind = "skep.notify"
	stateName = "skep.notify/state"
)

// state is what the next leader needs to neither repeat nor forget a message.
type state struct {
	Ledger ledger.Ledger
	Queues []receiver.Queue // sorted by name
}

func load(view *store.View) (s state) {
	_ = json.Unmarshal(view.Resources.ByName(stateName).GetPayload().GetValue(), &s) // without a record, it starts anew
	return s
}

// updateQueues gives each of the receivers a queue, and drops all other queues.
func (s *state) updateQueues(receivers map[string]receiver.Receiver) {
	var all []receiver.Queue
	for _, name := range slices.Sorted(maps.Keys(receivers)) {
		q := receiver.Queue{Name: name}
		if old := s.queue(name); old != nil {
			q = *old
		}
		q.Update(receivers[name])
		all = append(all, q)
	}
	s.Queues = all
}

// queue returns the queue of a receiver, or nil.
func (s *state) queue(name string) *receiver.Queue {
	i := slices.IndexFunc(s.Queues, func(q receiver.Queue) bool { return q.Name == name })
	if i < 0 {
		return nil
	}
	return &s.Queues[i]
}

// isCutOff reports whether messages wait, and all receivers of messages fail.
func (s *state) isCutOff(receivers map[string]receiver.Receiver) bool {
	works := func(q receiver.Queue) bool { return q.Error == "" && !receivers[q.Name].IsHeartbeat }
	waits := func(q receiver.Queue) bool { return len(q.Waiting) > 0 }
	return slices.ContainsFunc(s.Queues, waits) && !slices.ContainsFunc(s.Queues, works)
}

// Receivers returns the receivers by their names.
func Receivers(view *store.View) map[string]receiver.Receiver {
	return resource.DecodePrivate[receiver.Receiver](view.Secrets.ByName(SecretName))
}

// Queues returns the queues of all receivers, as the leader has stored them and with the results of later tests.
func Queues(view *store.View) []receiver.Queue {
	s := load(view)
	s.updateQueues(Receivers(view))
	return s.Queues
}

// Findings returns a fault for each receiver, and each address of mail, whose last attempt has failed.
func Findings(view *store.View) (all []finding.Finding) {
	for _, q := range Queues(view) {
		if q.Error != "" {
			all = append(all, finding.Finding{
				Check:   finding.Notify,
				Subject: q.Name,
				Cause:   fmt.Sprintf("The receiver %s fails: %s.", q.Name, q.Error),
				Remedy:  "skep keeps trying, less and less often. Check it with skep notify test " + q.Name + " on the leader, or remove it.",
			})
		}
		for _, refusal := range q.Refused {
			all = append(all, finding.Finding{
				Check:   finding.Notify,
				Subject: q.Name + " " + refusal.Address,
				Cause:   fmt.Sprintf("The receiver %s does not reach %s: %s.", q.Name, refusal.Address, refusal.Reason),
				Remedy: fmt.Sprintf("When the address works again, run skep notify test %[1]s. "+
					"If it is gone, run skep notify add with a URL without it, and then skep notify rm %[1]s.", q.Name),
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
