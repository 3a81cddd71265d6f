package store

import "strings"

// anyTable is a table whose kind is only known at run time.
type anyTable interface {
	object(id string) Object
	// conflict returns the object with that name, if names of this kind must be unique.
	conflict(name string) Object
	each(sorted bool, yield func(Object) bool) bool

	create(e *editor, o Object)
	update(e *editor, o Object)
	delete(e *editor, id string)
	finish()
}

func (v *View) table(k Kind) anyTable {
	switch k {
	case KindNode:
		return &v.Nodes.Table
	case KindService:
		return &v.Services.Table
	case KindTask:
		return &v.Tasks.Table
	case KindNetwork:
		return &v.Networks.Table
	case KindCluster:
		return &v.Clusters.Table
	case KindSecret:
		return &v.Secrets.Table
	case KindConfig:
		return &v.Configs.Table
	case KindResource:
		return &v.Resources.Table
	case KindExtension:
		return &v.Extensions.Table
	default:
		return &v.Volumes.Table
	}
}

func (t *table[T]) named(name string) (found T, ok bool) {
	if name == "" {
		return found, false
	}
	ok = !t.find(indexName, key{text: strings.ToLower(name)}, func(o T) bool {
		found = o
		return false
	})
	return found, ok
}

func (t *Table[T]) object(id string) Object {
	if o, ok := t.get(id); ok {
		return o
	}
	return nil
}

func (t *Table[T]) conflict(name string) Object {
	if !t.schema.unique {
		return nil
	}
	if o, ok := t.named(name); ok {
		return o
	}
	return nil
}

func (t *Table[T]) each(sorted bool, yield func(Object) bool) bool {
	all := t.Unordered()
	if sorted {
		all = t.All()
	}
	for o := range all {
		if !yield(o) {
			return false
		}
	}
	return true
}

// editable returns a table that the transaction may modify, and copies it at the first change.
func (t *Table[T]) editable(e *editor) *table[T] {
	if t.editor != e {
		own := *t.table
		own.editor = e
		t.table = &own
	}
	return t.table
}

func (t *Table[T]) create(e *editor, o Object)  { t.editable(e).insert(o.(T)) }
func (t *Table[T]) update(e *editor, o Object)  { t.editable(e).replace(o.(T)) }
func (t *Table[T]) delete(e *editor, id string) { t.editable(e).remove(id) }

// finish ends the modifications. It must be called before others may read the view.
func (t *Table[T]) finish() {
	if t.editor != nil {
		t.editor = nil
	}
}
