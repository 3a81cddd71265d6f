package streams

import (
	"container/heap"
	"iter"
)

const (
	// sortWindow is how many bytes of a download are held back to sort them.
	sortWindow = 32 << 20
	// partOverhead is about the memory of a line or one of its parts, without its text.
	partOverhead = 48
)

// inOrder yields all lines, the oldest first among those that it holds. It holds up to window bytes, so a line
// that arrives later than that is out of order. The caller reads to the end.
func inOrder(lines <-chan line, window int) iter.Seq[line] {
	return func(yield func(line) bool) {
		var held lineHeap
		size, arrived := 0, 0
		release := func(keep int) bool {
			for size > keep {
				oldest := heap.Pop(&held).(heldLine)
				size -= oldest.size()
				if !yield(oldest.line) {
					return false
				}
			}
			return true
		}
		for l := range lines {
			heap.Push(&held, heldLine{l, arrived})
			size, arrived = size+l.size(), arrived+1
			if !release(window) {
				return
			}
		}
		release(0)
	}
}

// size returns about how much memory a line needs.
func (l line) size() int {
	n := 2 * partOverhead
	for _, p := range l.Parts {
		n += partOverhead + len(p.Text)
	}
	return n
}

// heldLine is a line with its position in the log, which keeps lines of the same time in order.
type heldLine struct {
	line
	position int
}

// lineHeap implements [heap.Interface], with the oldest line on top.
type lineHeap []heldLine

func (h *lineHeap) Len() int      { return len(*h) }
func (h *lineHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *lineHeap) Push(l any)    { *h = append(*h, l.(heldLine)) }

func (h *lineHeap) Less(i, j int) bool {
	a, b := &(*h)[i], &(*h)[j]
	return a.Time.Before(b.Time) || a.Time.Equal(b.Time) && a.position < b.position
}

func (h *lineHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
