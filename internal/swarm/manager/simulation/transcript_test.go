package simulation

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// transcript records the events of a simulation for people. Most transcripts are never read, so
// lines are formatted only when they are printed.
type transcript struct {
	began time.Time

	mu    sync.Mutex
	lines []func() string
}

// logf adds a line. Objects that args point to must not change afterwards.
func (t *transcript) logf(format string, args ...any) {
	t.add(func() string { return fmt.Sprintf(format, args...) })
}

func (t *transcript) add(line func() string) {
	at := time.Since(t.began)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines = append(t.lines, func() string {
		text := line()
		if text == "" {
			return ""
		}
		return fmt.Sprintf("%8.3f  %s\n", at.Seconds(), text)
	})
}

func (t *transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	for _, l := range t.lines {
		b.WriteString(l())
	}
	return b.String()
}

// commit adds the changes of services, tasks, nodes and volume records in a transaction.
func (t *transcript) commit(c *store.Commit) {
	t.add(func() string {
		var changes []string
		for _, e := range c.Events {
			if text := change(e); text != "" {
				changes = append(changes, text)
			}
		}
		return strings.Join(changes, "\n          ")
	})
}

func change(e store.Event) string {
	switch o := e.Object.(type) {
	case *swarmv1.Task:
		old, _ := e.Old.(*swarmv1.Task)
		return changeOfTask(e.Action, old, o)
	case *swarmv1.Service:
		old, _ := e.Old.(*swarmv1.Service)
		name := o.GetSpec().GetAnnotations().GetName()
		switch {
		case e.Action != store.Update:
			return fmt.Sprintf("%s %s: %v", name, verb(e.Action), specText(o))
		case old.GetSpecVersion().GetIndex() != o.GetSpecVersion().GetIndex():
			return fmt.Sprintf("%s gets spec %d, update %v: %v",
				name, o.GetSpecVersion().GetIndex(), o.GetUpdateStatus().GetState(), specText(o))
		case old.GetUpdateStatus().GetState() != o.GetUpdateStatus().GetState():
			return fmt.Sprintf("%s: %v, %s", name, o.GetUpdateStatus().GetState(), o.GetUpdateStatus().GetMessage())
		}
	case *swarmv1.Resource:
		return fmt.Sprintf("record %s: %s", verb(e.Action), o.GetPayload().GetValue())
	case *swarmv1.Node:
		old, _ := e.Old.(*swarmv1.Node)
		if e.Action != store.Update || old.GetStatus().GetState() != o.GetStatus().GetState() || tasks.Availability(old) != tasks.Availability(o) {
			return fmt.Sprintf("%s %s: %v %v", o.GetId(), verb(e.Action), o.GetStatus().GetState(), tasks.Availability(o))
		}
	}
	return ""
}

// specText returns the spec of a service without the spaces that protobuf adds in some builds and not in others.
func specText(s *swarmv1.Service) string {
	return strings.ReplaceAll(s.GetSpec().String(), "  ", " ")
}

func changeOfTask(action store.Action, old, t *swarmv1.Task) string {
	name := taskName(t)
	if action != store.Update {
		return fmt.Sprintf("%s %s: %v, is %v", name, verb(action), t.GetDesiredState(), t.GetStatus().GetState())
	}
	text := ""
	if old.GetDesiredState() != t.GetDesiredState() {
		text += fmt.Sprintf(" is to be %v", t.GetDesiredState())
	}
	if old.GetNodeId() != t.GetNodeId() {
		text += " goes to " + t.GetNodeId()
	}
	if old.GetStatus().GetState() != t.GetStatus().GetState() || old.GetStatus().GetErr() != t.GetStatus().GetErr() {
		text += fmt.Sprintf(" is %v %s", t.GetStatus().GetState(), t.GetStatus().GetErr())
	}
	if tasks.Running(t) && old.GetStatus().GetMessage() != t.GetStatus().GetMessage() {
		text += " (" + t.GetStatus().GetMessage() + ")"
	}
	if text == "" {
		return ""
	}
	return name + text
}

func verb(a store.Action) string {
	return map[store.Action]string{store.Create: "is new", store.Update: "changes", store.Remove: "is gone"}[a]
}

// taskName returns SERVICE.SLOT or SERVICE.NODE, the beginning of the ID, and the spec version.
func taskName(t *swarmv1.Task) string {
	place := t.GetNodeId()
	if t.GetSlot() > 0 || place == "" {
		place = fmt.Sprint(t.GetSlot())
	}
	id := t.GetId()
	return fmt.Sprintf("%s.%s/%s@%d", cmp.Or(t.GetServiceAnnotations().GetName(), t.GetServiceId()), place, id[:min(len(id), 5)], t.GetSpecVersion().GetIndex())
}

// Enabled, Handle, WithAttrs and WithGroup implement slog.Handler, which adds the components' logs
// to the transcript.
type logs struct {
	*transcript
	attrs []slog.Attr
}

func (l logs) Enabled(context.Context, slog.Level) bool { return true }
func (l logs) Handle(_ context.Context, r slog.Record) error {
	l.add(func() string {
		text := fmt.Sprintf("log %v: %s", r.Level, r.Message)
		for _, a := range l.attrs {
			text += " " + a.String()
		}
		r.Attrs(func(a slog.Attr) bool { text += " " + a.String(); return true })
		return text
	})
	return nil
}
func (l logs) WithAttrs(a []slog.Attr) slog.Handler {
	return logs{l.transcript, append(l.attrs[:len(l.attrs):len(l.attrs)], a...)}
}
func (l logs) WithGroup(string) slog.Handler { return l }
