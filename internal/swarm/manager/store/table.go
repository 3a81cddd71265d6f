package store

import (
	"encoding/binary"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/skep/skep/internal/swarm/manager/store/ptree"
)

// table holds the objects of one kind. Each object is in a row with a fixed number, and all indexes
// refer to that number. So most updates, which don't change the object's keys, only modify its row,
// and the indexes contain no pointers for the garbage collector to follow.
type table[T Object] struct {
	schema *schema[T]
	// The transaction that may modify this table; nil after it has ended.
	editor *editor
	next   uint64
	rows   ptree.Array[T]
	// Sorted by ID; the Head has its first bytes.
	ids ptree.Set
	// Sorted by the hash of a key.
	keys ptree.Set
	// The number of objects in each class that has any: Head is the hash of the class, Value the number.
	counts ptree.Set
}

// schema defines the indexes of a kind.
type schema[T Object] struct {
	seed    maphash.Seed
	unique  bool // names
	indexes []index[T]
	// class returns the class in which an object is counted, if any. It is nil for kinds without counts.
	class func(o T) (class key, counted bool)
}

// index returns the keys of an object: exactly one, or any number.
type index[T Object] struct {
	one  func(o T) key
	many func(o T, into []key) []key
	// position sorts the objects with one key, so that those at one position can be found. It may be nil.
	position func(o T) uint64
	// An index can exclude one key that most objects have, or have had, to save their entries.
	// Lookups of that key scan all objects.
	frequent    key
	hasFrequent bool
}

func (i *index[T]) excludes(k key) bool { return i.hasFrequent && k == i.frequent }

// key is a value in an index, or a class of counted objects.
type key struct {
	text   string
	number uint64
}

// editor is the state of a transaction that its tables share.
type editor struct {
	edit ptree.Edit
	last *atomic.Uint64
	// Reused for each change.
	before, after []uint64
	keys          []key
}

func newEditor(last *atomic.Uint64) *editor {
	return &editor{edit: ptree.Edit(last.Add(1)), last: last}
}

func newTable[T Object](s *schema[T]) Table[T] { return Table[T]{&table[T]{schema: s}} }

// headOf returns the first bytes of an ID as a number with the same order. They usually identify
// it.
func headOf(id string) uint64 {
	var head [8]byte
	copy(head[:], id)
	return binary.BigEndian.Uint64(head[:])
}

// order compares rows by ID with the given one.
func (t *table[T]) order(id string) ptree.Order {
	return func(row uint64) int { return strings.Compare(t.rows.Get(row).GetId(), id) }
}

// row returns the row of an object.
func (t *table[T]) row(id string) (uint64, bool) {
	e, ok := t.ids.Find(ptree.Item{Head: headOf(id)}, t.order(id))
	return e.Value, ok
}

// positionMask has the low bits of an entry's Head in the indexes, which are its position. The other
// bits are the hash of its key.
const positionMask = 1<<24 - 1

// hash returns the Head of a key's entries at position 0.
func (s *schema[T]) hash(index int, k key) uint64 {
	return (maphash.String(s.seed, k.text) ^ (k.number<<8|uint64(index))*0x9e3779b97f4a7c15) &^ positionMask
}

// hashes returns the sorted, unique hashes of all keys of o.
func (s *schema[T]) hashes(e *editor, o T, into []uint64) []uint64 {
	into = into[:0]
	for i := range s.indexes {
		index := &s.indexes[i]
		if index.one != nil {
			if k := index.one(o); index.position != nil {
				into = append(into, s.hash(i, k)|index.position(o)&positionMask)
			} else if !index.excludes(k) {
				into = append(into, s.hash(i, k))
			}
			continue
		}
		e.keys = index.many(o, e.keys[:0])
		for _, k := range e.keys {
			into = append(into, s.hash(i, k))
		}
	}
	slices.Sort(into)
	return slices.Compact(into)
}

func (t *table[T]) get(id string) (o T, ok bool) {
	row, ok := t.row(id)
	if !ok {
		return o, false
	}
	return t.rows.Get(row), true
}

// snapshot returns a copy that can be read while the transaction continues to modify t.
func (t *table[T]) snapshot() table[T] {
	if t.editor != nil {
		t.editor.edit = ptree.Edit(t.editor.last.Add(1))
	}
	return *t
}

// by yields all objects with the given key, in no particular order.
func (t *table[T]) by(index int, k key) iter.Seq[T] {
	return func(yield func(T) bool) {
		t := t.snapshot()
		t.find(index, k, yield)
	}
}

// at yields the objects with the given key and position.
func (t *table[T]) at(index int, k key, position uint64) iter.Seq[T] {
	return func(yield func(T) bool) {
		t, i := t.snapshot(), &t.schema.indexes[index]
		head := t.schema.hash(index, k) | position&positionMask
		t.keys.From(ptree.Item{Head: head}, nil, func(e ptree.Item) bool {
			if e.Head != head {
				return false
			}
			o := t.rows.Get(e.Value)
			return i.one(o) != k || i.position(o) != position || yield(o)
		})
	}
}

// find returns false if yield has returned false.
func (t *table[T]) find(index int, k key, yield func(T) bool) bool {
	i := &t.schema.indexes[index]
	var keys []key
	has := func(o T) bool {
		if i.one != nil {
			return i.one(o) == k
		}
		keys = i.many(o, keys[:0])
		return slices.Contains(keys, k)
	}
	if i.excludes(k) {
		return t.ids.All(func(e ptree.Item) bool {
			o := t.rows.Get(e.Value)
			return !has(o) || yield(o)
		})
	}
	hash, goOn := t.schema.hash(index, k), true
	t.keys.From(ptree.Item{Head: hash}, nil, func(e ptree.Item) bool {
		if e.Head&^positionMask != hash {
			return false
		}
		// Another key may have the same hash.
		o := t.rows.Get(e.Value)
		goOn = !has(o) || yield(o)
		return goOn
	})
	return goOn
}

// insert adds o, whose ID must be new.
func (t *table[T]) insert(o T) {
	edit, row := t.editor.edit, t.next
	t.next++
	t.rows.Add(edit, row, o)
	t.recount(o, 1)
	t.ids.Insert(edit, ptree.Item{Head: headOf(o.GetId()), Value: row}, t.order(o.GetId()))
	t.editor.after = t.schema.hashes(t.editor, o, t.editor.after)
	for _, h := range t.editor.after {
		t.keys.Insert(edit, ptree.Item{Head: h, Value: row}, nil)
	}
}

// replace replaces the object with o's ID, which must exist.
func (t *table[T]) replace(o T) {
	edit := t.editor.edit
	row, _ := t.row(o.GetId())
	before := t.schema.hashes(t.editor, t.rows.Get(row), t.editor.before)
	after := t.schema.hashes(t.editor, o, t.editor.after)
	t.editor.before, t.editor.after = before, after
	t.recount(o, 1)
	t.recount(t.rows.Get(row), -1)
	t.rows.Put(edit, row, o)
	for len(before) > 0 || len(after) > 0 {
		switch {
		case len(after) == 0 || len(before) > 0 && before[0] < after[0]:
			t.keys.Delete(edit, ptree.Item{Head: before[0], Value: row}, nil)
			before = before[1:]
		case len(before) == 0 || after[0] < before[0]:
			t.keys.Insert(edit, ptree.Item{Head: after[0], Value: row}, nil)
			after = after[1:]
		default:
			before, after = before[1:], after[1:]
		}
	}
}

// remove deletes the object with this ID, which must exist.
func (t *table[T]) remove(id string) {
	edit := t.editor.edit
	row, _ := t.row(id)
	t.editor.before = t.schema.hashes(t.editor, t.rows.Get(row), t.editor.before)
	for _, h := range t.editor.before {
		t.keys.Delete(edit, ptree.Item{Head: h, Value: row}, nil)
	}
	t.ids.Delete(edit, ptree.Item{Head: headOf(id)}, t.order(id))
	t.recount(t.rows.Get(row), -1)
	t.rows.Delete(edit, row)
}
