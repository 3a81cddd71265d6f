// Package faultlog remembers the entries of a log that an operator must not miss, so that skep doctor can show them.
//
// These are all errors, and all entries with the attribute of [Lasting]. So components log an error if users have not
// got what they asked for, and a warning if skep mends the cause by itself or users are told in another way.
//
// Nothing ends an error without that attribute, so it is for what has happened, and not for what to do now. A problem
// that the store has is only a warning: the doctor reads it there, for as long as it lasts.
package faultlog

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// retention is how long an error without the attribute of Lasting is remembered.
	retention = 24 * time.Hour
	// maxEntries limits the lasting entries, and the other ones. Beyond it, a new entry replaces the oldest one.
	maxEntries = 32
)

// Journal has the remembered entries. It is safe for concurrent use, and the zero value is empty.
type Journal struct {
	mu      sync.Mutex       // guards both maps
	lasting map[string]Entry // by the ID of the fault
	past    map[string]Entry // by the message
}

// Entry is the latest of the log's entries about one fault.
type Entry struct {
	ID     string // empty unless the fault lasts
	Text   string // the message, with its attributes
	Remedy string // empty unless the fault lasts
	Time   time.Time

	quiet time.Duration // see Recurring; zero for other faults
}

// Logger returns a logger that writes to next and to the journal.
func (j *Journal) Logger(next *slog.Logger) *slog.Logger {
	return slog.New(handler{next.Handler(), j})
}

// Lasting returns an attribute for a warning or an error about a fault that lasts until [Ended] is called with the
// same ID. The log shows the remedy, which is a whole sentence.
func Lasting(id, remedy string) slog.Attr { return slog.Any("remedy", fault{id: id, remedy: remedy}) }

// Recurring is like [Lasting] for a fault that ends when it has not been logged for the time quiet. It then counts as a past error.
func Recurring(id, remedy string, quiet time.Duration) slog.Attr {
	return slog.Any("remedy", fault{id: id, remedy: remedy, quiet: quiet})
}

// stackKey is the key of an attribute that the journal leaves out.
const stackKey = "stack"

// Stack returns an attribute with the stack of a goroutine. Only the log shows it.
func Stack(stack []byte) slog.Attr { return slog.String(stackKey, string(stack)) }

// UntilRestart is like [Lasting] for a fault that lasts as long as the process.
func UntilRestart(id string) slog.Attr { return Lasting(id, "Remove the cause, and restart skep.") }

// Ended removes a lasting fault from the journal of a logger. It does nothing if there is no such fault or journal.
func Ended(log *slog.Logger, id string) {
	if h, ok := log.Handler().(handler); ok {
		h.journal.mu.Lock()
		defer h.journal.mu.Unlock()
		delete(h.journal.lasting, id)
	}
}

// Entries returns the faults that last, and the other errors of the last day. Both lists begin with the oldest.
func (j *Journal) Entries() (lasting, past []Entry) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for id, e := range j.lasting {
		if e.quiet > 0 && time.Since(e.Time) > e.quiet {
			delete(j.lasting, id)
			j.past = withEntry(j.past, id, Entry{Text: e.Text, Time: e.Time})
		}
	}
	maps.DeleteFunc(j.past, func(_ string, e Entry) bool { return time.Since(e.Time) > retention })
	return slices.SortedFunc(maps.Values(j.lasting), byTime), slices.SortedFunc(maps.Values(j.past), byTime)
}

func byTime(a, b Entry) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Text, b.Text)) }

func (j *Journal) record(r slog.Record) {
	var lasting fault
	var details []string
	for a := range r.Attrs {
		if f, ok := a.Value.Any().(fault); ok {
			lasting = f
		} else if a.Key != stackKey {
			details = append(details, fmt.Sprintf("%s: %.300s", a.Key, a.Value.Resolve()))
		}
	}
	entry := Entry{ID: lasting.id, Text: r.Message, Remedy: lasting.remedy, Time: r.Time, quiet: lasting.quiet}
	if len(details) > 0 {
		entry.Text += " (" + strings.Join(details, ", ") + ")"
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case lasting.id != "":
		j.lasting = withEntry(j.lasting, lasting.id, entry)
	case r.Level >= slog.LevelError:
		j.past = withEntry(j.past, r.Message, entry)
	}
}

// withEntry adds an entry to a map, which may be nil, and keeps the map within maxEntries.
func withEntry(all map[string]Entry, key string, e Entry) map[string]Entry {
	if all == nil {
		all = map[string]Entry{}
	}
	all[key] = e
	if len(all) > maxEntries {
		keys := slices.Collect(maps.Keys(all))
		delete(all, slices.MinFunc(keys, func(a, b string) int { return byTime(all[a], all[b]) }))
	}
	return all
}

// fault is the value of the attribute that Lasting returns.
type fault struct {
	id, remedy string
	quiet      time.Duration
}

func (f fault) LogValue() slog.Value { return slog.StringValue(f.remedy) }

// handler records warnings and errors at every level of the log.
type handler struct {
	next    slog.Handler
	journal *Journal
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || h.next.Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		h.journal.record(r)
	}
	if !h.next.Enabled(ctx, r.Level) {
		return nil
	}
	return h.next.Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.next.WithAttrs(attrs), h.journal}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.next.WithGroup(name), h.journal}
}
