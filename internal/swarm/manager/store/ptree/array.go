package ptree

const (
	bits = 5
	fan  = 1 << bits
)

// Array maps numbers to values. It is most efficient for numbers that are close together. The zero
// value is empty.
type Array[V any] struct {
	root *page[V]
	// Number of bits to shift an index by to get its position in root.
	shift uint
}

// page has child pages or, at the bottom, values.
type page[V any] struct {
	edit Edit
	used int
	kids *[fan]*page[V]
	vals *[fan]V
}

// Get returns the value of i, which must exist.
func (a *Array[V]) Get(i uint64) V {
	p := a.root
	for shift := a.shift; shift > 0; shift -= bits {
		p = p.kids[i>>shift%fan]
	}
	return p.vals[i%fan]
}

// All yields the values in the order of their numbers, and zero values for some unused numbers. It
// returns false if yield has.
func (a *Array[V]) All(yield func(V) bool) bool { return a.root.all(yield) }

func (p *page[V]) all(yield func(V) bool) bool {
	for i := 0; p != nil && i < fan; i++ {
		if p.vals != nil && !yield(p.vals[i]) || p.kids != nil && !p.kids[i].all(yield) {
			return false
		}
	}
	return true
}

// Put replaces the value of i, which must exist.
func (a *Array[V]) Put(edit Edit, i uint64, v V) {
	a.root = a.root.own(edit)
	p := a.root
	for shift := a.shift; shift > 0; shift -= bits {
		kid := &p.kids[i>>shift%fan]
		*kid = (*kid).own(edit)
		p = *kid
	}
	p.vals[i%fan] = v
}

// Add adds a value for i, which must not exist.
func (a *Array[V]) Add(edit Edit, i uint64, v V) {
	if a.root == nil {
		a.root, a.shift = newPage[V](edit, i < fan), 0
		for i>>a.shift >= fan {
			a.shift += bits
		}
	}
	for i>>a.shift >= fan {
		up := newPage[V](edit, false)
		up.kids[0], up.used = a.root, 1
		a.root, a.shift = up, a.shift+bits
	}
	a.root = a.root.own(edit)
	p := a.root
	for shift := a.shift; shift > 0; shift -= bits {
		kid := &p.kids[i>>shift%fan]
		if *kid == nil {
			*kid = newPage[V](edit, shift == bits)
			p.used++
		} else {
			*kid = (*kid).own(edit)
		}
		p = *kid
	}
	p.vals[i%fan] = v
	p.used++
}

// Delete removes i, which must exist.
func (a *Array[V]) Delete(edit Edit, i uint64) {
	a.root = a.root.remove(edit, i, a.shift)
}

// remove returns the page that replaces p, or nil if it is empty.
func (p *page[V]) remove(edit Edit, i uint64, shift uint) *page[V] {
	place := i >> shift % fan
	if shift == 0 {
		if p.used == 1 {
			return nil
		}
		p = p.own(edit)
		var none V
		p.vals[place] = none
		p.used--
		return p
	}
	kid := p.kids[place].remove(edit, i, shift-bits)
	if kid == nil && p.used == 1 {
		return nil
	}
	p = p.own(edit)
	if p.kids[place] = kid; kid == nil {
		p.used--
	}
	return p
}

func newPage[V any](edit Edit, bottom bool) *page[V] {
	// Allocates the page and its slots together.
	if bottom {
		p := &struct {
			page[V]
			places [fan]V
		}{}
		p.edit, p.vals = edit, &p.places
		return &p.page
	}
	p := &struct {
		page[V]
		places [fan]*page[V]
	}{}
	p.edit, p.kids = edit, &p.places
	return &p.page
}

func (p *page[V]) own(edit Edit) *page[V] {
	if p.edit == edit {
		return p
	}
	own := newPage[V](edit, p.vals != nil)
	own.used = p.used
	if p.vals != nil {
		*own.vals = *p.vals
	} else {
		*own.kids = *p.kids
	}
	return own
}
