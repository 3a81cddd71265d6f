// Package idset allocates numbers from a range. It is PURE.
package idset

import "math/bits"

// Set records which numbers are in use. Any number can be held. Take allocates numbers from first
// to last, in a circle: so a released number is reused as late as possible, in case something still
// refers to its old owner.
type Set struct {
	first, last uint64
	next        uint64            // where Take starts to search
	free        uint64            // free numbers in the range of Take
	words       map[uint64]uint64 // bitmaps of 64 numbers each; missing ones are all free
}

// New returns a set with all numbers free. If last is less than first, Take allocates nothing.
func New(first, last uint64) *Set {
	s := &Set{first: first, last: last, next: first, words: map[uint64]uint64{}}
	if last >= first {
		s.free = last - first + 1
	}
	return s
}

// Allocate allocates a free number, or returns false if there is none.
func (s *Set) Allocate() (uint64, bool) {
	if s.free == 0 {
		return 0, false
	}
	n, ok := s.scan(s.next, s.last)
	if !ok {
		n, _ = s.scan(s.first, s.next-1)
	}
	s.Reserve(n)
	s.Resume(n)
	return n, true
}

// scan returns the first free number in a range.
func (s *Set) scan(from, to uint64) (uint64, bool) {
	for from <= to {
		open := ^s.words[from/64] &^ (1<<(from%64) - 1)
		if open != 0 {
			n := from/64*64 + uint64(bits.TrailingZeros64(open))
			return n, n <= to
		}
		from = (from/64 + 1) * 64
	}
	return 0, false
}

// Reserve allocates a specific number, or returns false if it is in use.
func (s *Set) Reserve(n uint64) bool {
	word, bit := n/64, uint64(1)<<(n%64)
	if s.words[word]&bit != 0 {
		return false
	}
	s.words[word] |= bit
	if n >= s.first && n <= s.last {
		s.free--
	}
	return true
}

// Free releases a number. It has no effect if the number is free.
func (s *Set) Free(n uint64) {
	word, bit := n/64, uint64(1)<<(n%64)
	if s.words[word]&bit == 0 {
		return
	}
	if s.words[word] &^= bit; s.words[word] == 0 {
		delete(s.words, word)
	}
	if n >= s.first && n <= s.last {
		s.free++
	}
}

// Resume makes Take continue after n, the number that was allocated last.
func (s *Set) Resume(n uint64) {
	if s.next = n + 1; n < s.first || n >= s.last {
		s.next = s.first
	}
}

// Available returns how many numbers Allocate can still allocate.
func (s *Set) Available() uint64 { return s.free }

// InRange reports whether n is in the range of Allocate.
func (s *Set) InRange(n uint64) bool { return n >= s.first && n <= s.last }

// InUse reports whether a number is in use.
func (s *Set) InUse(n uint64) bool { return s.words[n/64]>>(n%64)&1 != 0 }
