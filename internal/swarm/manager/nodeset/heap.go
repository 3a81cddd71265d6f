package nodeset

// heap is a binary min-heap ordered by before. Items are ordered lazily, on the first read, so a heap
// that is never read costs only its appends.
type heap[T any] struct {
	before  func(a, b T) bool
	items   []T
	ordered bool
}

func (h *heap[T]) len() int { return len(h.items) }

func (h *heap[T]) add(item T) {
	h.items = append(h.items, item)
	if !h.ordered {
		return
	}
	for i := len(h.items) - 1; i > 0; {
		parent := (i - 1) / 2
		if !h.before(h.items[i], h.items[parent]) {
			return
		}
		h.items[i], h.items[parent] = h.items[parent], h.items[i]
		i = parent
	}
}

func (h *heap[T]) top() T {
	if !h.ordered {
		for i := len(h.items)/2 - 1; i >= 0; i-- {
			h.sink(i)
		}
		h.ordered = true
	}
	return h.items[0]
}

// replace replaces the top item.
func (h *heap[T]) replace(item T) {
	h.top()
	h.items[0] = item
	h.sink(0)
}

// drop removes the top item.
func (h *heap[T]) drop() {
	h.top()
	last := len(h.items) - 1
	h.items[0] = h.items[last]
	clear(h.items[last:])
	h.items = h.items[:last]
	h.sink(0)
}

func (h *heap[T]) sink(i int) {
	for {
		first := 2*i + 1
		if first >= len(h.items) {
			return
		}
		if second := first + 1; second < len(h.items) && h.before(h.items[second], h.items[first]) {
			first = second
		}
		if !h.before(h.items[first], h.items[i]) {
			return
		}
		h.items[i], h.items[first] = h.items[first], h.items[i]
		i = first
	}
}
