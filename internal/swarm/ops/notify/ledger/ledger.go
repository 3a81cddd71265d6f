// Package ledger decides when the faults of a swarm are worth a message, and writes its text. It has no clock and no I/O.
//
// A fault ends only when a report's [finding.Coverage] shows that its scope is well or removed. Its absence ends nothing.
package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
)

const (
	// patience is how long a fault lasts before it is announced.
	patience = 2 * time.Minute
	// confirmation is how long a fault must have been observed by then, however long ago it began.
	confirmation = 30 * time.Second
	// reboot is how long a fault is ignored while it looks like an announced reboot.
	reboot = 10 * time.Minute
	// calm is how long reports must show that a fault is over.
	calm = time.Minute
	// longCalm replaces calm for a fault that has returned within this time.
	longCalm = 30 * time.Minute
	// lookahead is how much too early a change may be announced, to share the message of another one.
	lookahead = 45 * time.Second
	day       = 24 * time.Hour

	// These keep a ledger within one Raft entry. Further faults wait until others are forgotten.
	maxEntries = 400
	maxCause   = 700
	// maxText is in bytes. Telegram and ntfy accept 4,096 with the title.
	maxText = 3500
)

// Ledger has the recent faults and events by their keys. It is stored, so it does not change while a fault just lasts.
type Ledger map[string]Entry

// Entry is what a Ledger knows of one fault or event.
type Entry struct {
	Node, Cause string `json:",omitempty"` // as announced
	// Scope is what must be found well or removed to end an announced fault. Without it, see finding.ScopeOfKey.
	Scope *finding.Scope `json:",omitempty"`
	// Seen is the time of its first report, and Announced that of its last message. Since Gone, all reports have
	// shown that it is over.
	Since, Seen, Announced, Gone time.Time `json:",omitzero"`
	// KeepUntil is how long an event is remembered, or that this fault has ended before.
	KeepUntil time.Time `json:",omitzero"`
}

// Decide returns the ledger after a report, and the plain text to send now, if any.
func Decide(old Ledger, report doctorreport.Report, now time.Time) (Ledger, string) {
	next, current := observe(old, report, now)
	var isDue, reminds bool
	for key, e := range next {
		isDue = isDue || e.changesBy(now, current[key])
		reminds = reminds || e.isOpen() && now.Sub(e.Announced) >= day
	}
	var events, urgent, other []string
	for _, key := range slices.Sorted(maps.Keys(next)) {
		e := next[key]
		f := current[key]
		switch changes := isDue && e.changesBy(now.Add(lookahead), f); {
		case changes && f.IsEvent:
			events = append(events, "Event: "+line(f.Cause)+"\nAt "+date(e.Since)+line(f.Remedy))
			e = Entry{KeepUntil: now.Add(2 * day)}
		case changes && e.Announced.IsZero():
			e.Announced = now
			e.Node = f.Node
			e.Cause = line(f.Cause)
			e.Scope = new(f.ScopeOrDefault())
			urgent = append(urgent, "Fault: "+e.Cause+"\nSince "+date(e.Since)+line(f.Remedy))
		case changes:
			scope := e.scope(key)
			headline := line(ending(key, scope, report.Coverage.Verdict(scope)))
			other = append(other, "Resolved: "+headline+"\nOver since "+date(e.Gone)+`The fault was: "`+e.Cause+`"`)
			e = Entry{KeepUntil: now.Add(longCalm)}
		case reminds && e.isOpen():
			other = append(other, "Reminder: "+cmp.Or(line(f.Cause), "Not known to be over: "+e.Cause)+"\nSince "+date(e.Since)+line(f.Remedy))
			e.Announced = now
		}
		next[key] = e
	}
	return next, join(slices.Concat(events, urgent, other))
}

// observe records which findings have come and gone. It also returns the current ones by their keys.
func observe(old Ledger, report doctorreport.Report, now time.Time) (Ledger, map[string]finding.Finding) {
	next := Ledger{}
	current := map[string]finding.Finding{}
	for key, e := range old { // as if the report had no findings
		switch {
		case e.Announced.IsZero():
			if now.Before(e.KeepUntil) {
				next[key] = Entry{KeepUntil: e.KeepUntil}
			}
			continue
		case report.Coverage.Verdict(e.scope(key)) == finding.Unproven, slices.Contains(report.Included, key):
			e.Gone = time.Time{}
		default:
			e.Gone = cmp.Or(e.Gone, now)
		}
		next[key] = e
	}
	events := slices.DeleteFunc(slices.Clone(report.Notes), func(f finding.Finding) bool { return !f.IsEvent })
	for _, f := range append(events, report.Findings...) {
		key := f.Key()
		if f.IsEvent {
			key += fmt.Sprint("/", f.Since.Unix())
		}
		if !strings.Contains(f.Cause, f.Node) {
			f.Cause = f.Node + ": " + f.Cause
		}
		f = f.ForLater()
		e := old[key]
		isExcused := f.IsReboot && e.Announced.IsZero() && now.Sub(f.Since) < reboot
		if _, isKept := next[key]; !isExcused && (isKept || len(next) < maxEntries) {
			e.Since = cmp.Or(e.Since, f.Since, now)
			e.Seen = cmp.Or(e.Seen, now)
			e.Gone = time.Time{}
			if !e.Announced.IsZero() {
				e.Scope = new(f.ScopeOrDefault())
			}
			next[key] = e
			current[key] = f
		}
	}
	return next, current
}

// scope returns the scope of the announced fault with a key.
func (e Entry) scope(key string) finding.Scope {
	if e.Scope == nil {
		return finding.ScopeOfKey(key)
	}
	return *e.Scope
}

func (e Entry) isOpen() bool { return !e.Announced.IsZero() && e.Gone.IsZero() }

// changesBy reports whether the beginning or the end of an entry is to be announced by a time. f is its current
// finding, or zero.
func (e Entry) changesBy(t time.Time, f finding.Finding) bool {
	switch {
	case f.IsEvent:
		return e.KeepUntil.IsZero()
	case e.Announced.IsZero():
		return !e.Seen.IsZero() && max(t.Sub(e.Since), t.Sub(e.Seen)) >= patience && t.Sub(e.Seen) >= confirmation
	case e.KeepUntil.IsZero():
		return !e.Gone.IsZero() && t.Sub(e.Gone) >= calm
	}
	return !e.Gone.IsZero() && t.Sub(e.Gone) >= longCalm
}

// join returns as many paragraphs as fit into a message.
func join(paragraphs []string) (text string) {
	for i, p := range paragraphs {
		if len(text)+len(p) > maxText {
			return fmt.Sprintf("%sAnd %d more: run skep doctor.", text, len(paragraphs)-i)
		}
		text += strings.TrimSpace(p) + "\n\n"
	}
	return strings.TrimSpace(text)
}

// line keeps the names in a text from forging further lines. It shortens a long text between two clauses, because half
// of a command may do something else.
func line(text string) string {
	if text = words.Printable(text); len(text) <= maxCause {
		return text
	}
	end := max(strings.LastIndex(text[:maxCause], ". "), strings.LastIndex(text[:maxCause], "; "))
	if end < 0 {
		return words.Shorten(text, maxCause)
	}
	return text[:end] + ". skep doctor says more."
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC. ") }
