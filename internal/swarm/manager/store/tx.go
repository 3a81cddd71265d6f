package store

import (
	"errors"
	"fmt"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Tx is a transaction. Reads include its own changes, but a running iteration over a table doesn't.
// It must only be used by the function that received it, and not after that has returned.
type Tx struct {
	*View
	editor  *editor
	version *swarmv1.Version
	now     *timestamppb.Timestamp
	// Meta of all created objects.
	created *swarmv1.Meta
	// Meta of the last updated object, which those that were created together with it can share.
	updated *swarmv1.Meta
	// Status of the last updated task.
	status *swarmv1.TaskStatus

	actions   []*swarmv1.StoreAction
	events    []Event
	kinds     kindSet
	size      int
	finished  bool
	err       error
	onDiscard []func()
}

// begin starts a transaction based on a view.
func begin(head *View, version uint64, e *editor, now *timestamppb.Timestamp) *Tx {
	next := *head
	next.version = version
	tx := &Tx{View: &next, editor: e, version: &swarmv1.Version{Index: version}, now: now}
	tx.created = &swarmv1.Meta{Version: tx.version, CreatedAt: now, UpdatedAt: now}
	return tx
}

// Create stores a new object. It takes ownership of o and sets its Meta. It returns ErrExist if the
// ID is used, and ErrNameConflict if the name is.
func (tx *Tx) Create(o Object) error {
	kind, err := tx.check(o)
	if err != nil {
		return err
	}
	table := tx.table(kind)
	if table.object(o.GetId()) != nil {
		return ErrExist
	}
	if table.conflict(Annotations(o).GetName()) != nil {
		return ErrNameConflict
	}
	before := o.GetMeta()
	setMeta(o, tx.created)
	if err := tx.record(kind, swarmv1.StoreActionKind_STORE_ACTION_CREATE, o, Event{Action: Create, Object: o}); err != nil {
		setMeta(o, before)
		return err
	}
	table.create(tx.editor, o)
	return nil
}

// Update replaces an object. It takes ownership of o and sets its Meta. It returns ErrNotExist,
// ErrNameConflict, or ErrSequenceConflict if the version in o's Meta is not the stored one.
func (tx *Tx) Update(o Object) error {
	kind, err := tx.check(o)
	if err != nil {
		return err
	}
	table := tx.table(kind)
	old := table.object(o.GetId())
	switch {
	case old == nil:
		return ErrNotExist
	case old == o:
		return fmt.Errorf("%T %s was modified in place: store a copy: %w", o, o.GetId(), errdefs.ErrInternal)
	case versionOf(old) != versionOf(o):
		return ErrSequenceConflict
	}
	if name := Annotations(o).GetName(); name != Annotations(old).GetName() {
		if other := table.conflict(name); other != nil && other != old {
			return ErrNameConflict
		}
	}
	before := o.GetMeta()
	if created := old.GetMeta().GetCreatedAt(); tx.updated == nil || tx.updated.GetCreatedAt() != created {
		tx.updated = &swarmv1.Meta{Version: tx.version, CreatedAt: created, UpdatedAt: tx.now}
	}
	setMeta(o, tx.updated)
	if t, ok := o.(*swarmv1.Task); ok && t.GetStatus() != old.(*swarmv1.Task).GetStatus() {
		t.Status = packStatus(t.GetStatus(), tx.status)
		tx.status = t.GetStatus()
	}
	if err := tx.record(kind, swarmv1.StoreActionKind_STORE_ACTION_UPDATE, o, Event{Action: Update, Object: o, Old: old}); err != nil {
		setMeta(o, before)
		return err
	}
	table.update(tx.editor, o)
	return nil
}

// Delete deletes the object with o's kind and ID. It returns ErrNotExist if there is none.
func (tx *Tx) Delete(o Object) error {
	kind, err := tx.check(o)
	if err != nil {
		return err
	}
	table := tx.table(kind)
	old := table.object(o.GetId())
	if old == nil {
		return ErrNotExist
	}
	// Followers have the object, so the log only needs its ID. The version marks the end of the
	// previous transaction in an entry.
	last := reference(old)
	setMeta(last, &swarmv1.Meta{Version: tx.version})
	if err := tx.record(kind, swarmv1.StoreActionKind_STORE_ACTION_REMOVE, last, Event{Action: Remove, Object: old}); err != nil {
		return err
	}
	table.delete(tx.editor, o.GetId())
	return nil
}

// OnDiscard registers f, which is called if the transaction is discarded: because its function
// returns an error, it is too large, or this manager is no longer the leader. The next transaction
// starts after f has returned, so f must not block or use the store. It is not called for a
// transaction that was accepted and is lost later, with the leadership.
func (tx *Tx) OnDiscard(f func()) { tx.onDiscard = append(tx.onDiscard, f) }

// Size returns the size of the changes so far, in bytes; see [MaxTransaction].
func (tx *Tx) Size() int { return tx.size }

func (tx *Tx) check(o Object) (Kind, error) {
	if tx.finished {
		return 0, errFinished
	}
	kind, ok := KindOf(o)
	if !ok {
		return 0, errNotStored(o)
	}
	if o.GetId() == "" {
		return 0, fmt.Errorf("%T without an ID cannot be stored: %w", o, errdefs.ErrInvalidArgument)
	}
	return kind, nil
}

// record adds a change to the transaction. If that becomes too large, it can't be committed, even
// if its function ignores the error.
func (tx *Tx) record(kind Kind, action swarmv1.StoreActionKind, o Object, e Event) error {
	a := actionOf(action, o)
	tx.size += entrySize(a)
	if tx.size > MaxTransaction {
		tx.err = ErrTooLarge
	}
	if tx.err != nil {
		return tx.err
	}
	tx.actions = append(tx.actions, a)
	tx.events = append(tx.events, e)
	tx.kinds |= 1 << kind
	return nil
}

// entrySize returns the most bytes that an action takes in an entry.
func entrySize(a *swarmv1.StoreAction) int { return a.SizeVT() + 6 }

// finish ends the transaction. Its view can be read by others from then on.
func (tx *Tx) finish() {
	tx.finished = true
	tx.View.finish(tx.kinds)
}

// finish completes a view whose tables of the given kinds were changed.
func (v *View) finish(changed kindSet) {
	for kind := range kinds {
		if changed.has(kind) {
			v.table(kind).finish()
		}
	}
	if changed.has(KindCluster) {
		v.updateTakeover()
	}
}

// replay applies the actions of an entry to base, all or none, and splits them into the original
// transactions.
func replay(base *View, e *editor, actions []*swarmv1.StoreAction) (*View, []*link, error) {
	next := *base
	var links []*link
	var touched kindSet
	// SwarmKit's entries have no new version in deleted objects.
	versioned := false
	for _, a := range actions {
		o := objectOf(a)
		if o == nil {
			return nil, nil, fmt.Errorf("entry changes a kind of object that this version of skep does not know: update skep on this manager: %w", errdefs.ErrNotImplemented)
		}
		version := versionOf(o)
		if links == nil || version > next.version {
			if links == nil || versioned {
				links = append(links, &link{commit: &Commit{}})
			}
			versioned = version > next.version
			next.version = max(version, next.version+1)
		}
		l := links[len(links)-1]
		l.commit.Version = next.version
		event, kind, err := next.applyAction(e, a.GetAction(), o)
		if err != nil {
			return nil, nil, err
		}
		l.commit.Events = append(l.commit.Events, event)
		l.kinds |= 1 << kind
		l.size += entrySize(a)
		touched |= 1 << kind
	}
	next.finish(touched)
	return &next, links, nil
}

func (v *View) applyAction(e *editor, action swarmv1.StoreActionKind, o Object) (Event, Kind, error) {
	kind, _ := KindOf(o)
	if action < swarmv1.StoreActionKind_STORE_ACTION_CREATE || action > swarmv1.StoreActionKind_STORE_ACTION_REMOVE {
		return Event{}, kind, fmt.Errorf("entry has an unknown action, %d: update skep on this manager: %w", action, errdefs.ErrNotImplemented)
	}
	table := v.table(kind)
	old := table.object(o.GetId())
	err := error(nil)
	switch {
	case o.GetId() == "":
		err = errors.New("object without an ID")
	case action == swarmv1.StoreActionKind_STORE_ACTION_CREATE && old != nil:
		err = ErrExist
	case action != swarmv1.StoreActionKind_STORE_ACTION_CREATE && old == nil:
		err = ErrNotExist
	case action != swarmv1.StoreActionKind_STORE_ACTION_REMOVE:
		if other := table.conflict(Annotations(o).GetName()); other != nil && other.GetId() != o.GetId() {
			err = ErrNameConflict
		}
	}
	if err != nil {
		return Event{}, kind, fmt.Errorf("skipped an entry that does not match the store: %T %s: %w", o, o.GetId(), err)
	}
	switch action {
	case swarmv1.StoreActionKind_STORE_ACTION_CREATE:
		table.create(e, o)
		return Event{Action: Create, Object: o}, kind, nil
	case swarmv1.StoreActionKind_STORE_ACTION_UPDATE:
		table.update(e, o)
		return Event{Action: Update, Object: o, Old: old}, kind, nil
	default:
		table.delete(e, o.GetId())
		return Event{Action: Remove, Object: old}, kind, nil
	}
}
