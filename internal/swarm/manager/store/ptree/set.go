package ptree

import (
	"cmp"
	"slices"
)

// Maximum number of items in a node. Wider nodes are faster to read and slower to copy. With this
// width, leaf nodes fit the allocator's size classes.
const width = 31

// Item is an element of a set: a number to sort by, and a value, such as the number of a row.
// Neither is a pointer, so the garbage collector doesn't scan items.
type Item struct{ Head, Value uint64 }

// Order compares items with the same head. It returns a negative number if the item with that value
// comes before the searched one, and zero if they are equal. A nil Order sorts by value.
type Order func(value uint64) int

// Set is a sorted set, implemented as a B-tree. The zero value is empty. All calls must use the
// same order.
type Set struct {
	root *node
	len  int
}

type node struct {
	edit  Edit
	items []Item
	// Nil in a leaf, else one more than items.
	kids []*node
	// The items belong to a node of an earlier edit.
	sharesItems bool
}

func (s *Set) Len() int { return s.len }

// Find returns the item that is equal to e.
func (s *Set) Find(e Item, order Order) (found Item, ok bool) {
	for n := s.root; n != nil; {
		i, ok := n.search(e, order)
		if ok {
			return n.items[i], true
		}
		if n.kids == nil {
			break
		}
		n = n.kids[i]
	}
	return found, false
}

// From yields all items from e on, in order. It returns false if yield has.
func (s *Set) From(e Item, order Order, yield func(Item) bool) bool {
	return s.root == nil || s.root.from(e, order, yield)
}

// All yields all items in order. It returns false if yield has.
func (s *Set) All(yield func(Item) bool) bool {
	return s.root == nil || s.root.all(yield)
}

func (n *node) from(e Item, order Order, yield func(Item) bool) bool {
	i, _ := n.search(e, order)
	if n.kids != nil && !n.kids[i].from(e, order, yield) {
		return false
	}
	return n.rest(i, yield)
}

func (n *node) all(yield func(Item) bool) bool {
	if n.kids != nil && !n.kids[0].all(yield) {
		return false
	}
	return n.rest(0, yield)
}

// rest yields the items from i on, and the subtrees to their right.
func (n *node) rest(i int, yield func(Item) bool) bool {
	for ; i < len(n.items); i++ {
		if !yield(n.items[i]) {
			return false
		}
		if n.kids != nil && !n.kids[i+1].all(yield) {
			return false
		}
	}
	return true
}

// search returns the position of e, or the one to insert it at. Reading the heads in order is faster
// than a binary search, which waits for memory at each step. Only items with equal heads need one.
func (n *node) search(e Item, order Order) (int, bool) {
	low, high := 0, len(n.items)
	for low < high && n.items[low].Head < e.Head {
		low++
	}
	if low == high || n.items[low].Head > e.Head {
		return low, false
	}
	for low < high {
		middle := int(uint(low+high) / 2)
		switch c := n.items[middle].compare(e, order); {
		case c == 0:
			return middle, true
		case c < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return low, false
}

func (at Item) compare(e Item, order Order) int {
	switch {
	case at.Head != e.Head:
		return cmp.Compare(at.Head, e.Head)
	case order == nil:
		return cmp.Compare(at.Value, e.Value)
	}
	return order(at.Value)
}

// Insert adds e, or replaces the item that is equal to it.
func (s *Set) Insert(edit Edit, e Item, order Order) {
	if s.root == nil {
		s.root = newNode(edit, true)
	}
	left, up, right := s.insert(edit, s.root, e, order)
	if right != nil {
		root := newNode(edit, false)
		root.items = append(root.items, up)
		root.kids = append(root.kids, left, right)
		left = root
	}
	s.root = left
}

// insert returns the node that replaces n. If n was split, up is the item between it and right.
func (s *Set) insert(edit Edit, n *node, e Item, order Order) (left *node, up Item, right *node) {
	i, found := n.search(e, order)
	if !found && n.kids != nil {
		kid, kidUp, kidRight := s.insert(edit, n.kids[i], e, order)
		if kidRight == nil {
			return n.withKid(edit, i, kid), up, nil
		}
		n = n.own(edit)
		n.kids[i] = kid
		n.items = slices.Insert(n.items, i, kidUp)
		n.kids = slices.Insert(n.kids, i+1, kidRight)
		return n.split(edit, i)
	}
	n = n.own(edit)
	if found {
		n.items[i] = e
		return n, up, nil
	}
	s.len++
	n.items = slices.Insert(n.items, i, e)
	return n.split(edit, i)
}

// split splits n in halves if it is too wide. If the last item was the inserted one, items probably
// arrive in order, and it leaves n nearly full instead.
func (n *node) split(edit Edit, inserted int) (left *node, up Item, right *node) {
	if len(n.items) <= width {
		return n, up, nil
	}
	middle := len(n.items) / 2
	if inserted == len(n.items)-1 {
		middle = len(n.items) - 2
	}
	up = n.items[middle]
	right = newNode(edit, n.kids == nil)
	right.items = append(right.items, n.items[middle+1:]...)
	n.items = shorten(n.items, middle)
	if n.kids != nil {
		right.kids = append(right.kids, n.kids[middle+1:]...)
		n.kids = shorten(n.kids, middle+1)
	}
	return n, up, right
}

// shorten truncates s and clears the removed elements.
func shorten[S ~[]E, E any](s S, length int) S { return slices.Delete(s, length, len(s)) }

// newNode returns a node with space for one item more than width.
func newNode(edit Edit, leaf bool) *node {
	if leaf {
		n := &struct {
			node
			items [width + 1]Item
		}{}
		n.edit, n.node.items = edit, n.items[:0]
		return &n.node
	}
	return newInnerNode(edit, make([]Item, 0, width+1))
}

// newInnerNode does not allocate the items together with the node: later nodes may share them, and
// must not keep this node's children alive.
func newInnerNode(edit Edit, items []Item) *node {
	n := &struct {
		node
		kids [width + 2]*node
	}{}
	n.edit, n.items, n.node.kids = edit, items, n.kids[:0]
	return &n.node
}

// withKid replaces child i, in a copy of n unless this edit has created n. The copy shares n's items:
// in a large set, most copies are made for nothing but a new child.
func (n *node) withKid(edit Edit, i int, kid *node) *node {
	if n.edit != edit {
		own := newInnerNode(edit, n.items)
		own.kids, own.sharesItems = append(own.kids, n.kids...), true
		n = own
	}
	n.kids[i] = kid
	return n
}

// own returns n if this edit may modify all of it, else a copy.
func (n *node) own(edit Edit) *node {
	if n.edit == edit && !n.sharesItems {
		return n
	}
	own := newNode(edit, n.kids == nil)
	own.items = append(own.items, n.items...)
	if n.kids != nil {
		own.kids = append(own.kids, n.kids...)
	}
	return own
}

// Delete returns false if there is no item equal to e.
func (s *Set) Delete(edit Edit, e Item, order Order) bool {
	if _, ok := s.Find(e, order); !ok {
		return false
	}
	s.len--
	s.root = s.root.remove(edit, e, order)
	if len(s.root.items) > 0 {
		return true
	}
	if s.root.kids == nil {
		s.root = nil
	} else {
		s.root = s.root.kids[0]
	}
	return true
}

// remove removes e, which must exist.
func (n *node) remove(edit Edit, e Item, order Order) *node {
	i, found := n.search(e, order)
	n = n.own(edit)
	switch {
	case n.kids == nil:
		n.items = slices.Delete(n.items, i, i+1)
		return n
	case found:
		// The preceding item replaces it.
		n.kids[i], n.items[i] = n.kids[i].removeLast(edit)
	default:
		n.kids[i] = n.kids[i].remove(edit, e, order)
	}
	n.rebalance(edit, i)
	return n
}

func (n *node) removeLast(edit Edit) (*node, Item) {
	n = n.own(edit)
	if n.kids == nil {
		i := len(n.items) - 1
		last := n.items[i]
		n.items = shorten(n.items, i)
		return n, last
	}
	i := len(n.kids) - 1
	kid, last := n.kids[i].removeLast(edit)
	n.kids[i] = kid
	n.rebalance(edit, i)
	return n, last
}

// rebalance merges child i with a neighbor, or moves items between them, if it has few items. n
// must be owned, and have at least two children.
func (n *node) rebalance(edit Edit, i int) {
	if len(n.kids[i].items) >= width/4 {
		return
	}
	if i == len(n.items) {
		i--
	}
	left, right := n.kids[i].own(edit), n.kids[i+1]
	if len(left.items)+1+len(right.items) <= width {
		left.items = append(append(left.items, n.items[i]), right.items...)
		if left.kids != nil {
			left.kids = append(left.kids, right.kids...)
		}
		n.items = slices.Delete(n.items, i, i+1)
		n.kids = slices.Delete(n.kids, i+1, i+2)
		n.kids[i] = left
		return
	}
	right = right.own(edit)
	if count := (len(right.items) - len(left.items)) / 2; count > 0 {
		left.items = append(append(left.items, n.items[i]), right.items[:count-1]...)
		n.items[i] = right.items[count-1]
		right.items = slices.Delete(right.items, 0, count)
		if left.kids != nil {
			left.kids = append(left.kids, right.kids[:count]...)
			right.kids = slices.Delete(right.kids, 0, count)
		}
	} else if from := len(left.items) + count; count < 0 {
		right.items = slices.Insert(right.items, 0, n.items[i])
		right.items = slices.Insert(right.items, 0, left.items[from+1:]...)
		n.items[i] = left.items[from]
		left.items = shorten(left.items, from)
		if left.kids != nil {
			right.kids = slices.Insert(right.kids, 0, left.kids[from+1:]...)
			left.kids = shorten(left.kids, from+1)
		}
	}
	n.kids[i], n.kids[i+1] = left, right
}
