package raft

import "testing"

func TestRetention_isBounded(t *testing.T) {
	for _, most := range []int{maxRetained, maxRetainedAlone} {
		for _, size := range []int{1 << 10, 100 << 10, 3 << 19, 10 << 20} {
			var h retention
			forgotten := uint64(0)
			for index := uint64(1); index <= 40_000; index++ {
				forgotten = max(forgotten, h.add(index, size, most))
				if bytes := int(index-forgotten) * size; bytes > most {
					t.Fatalf("entries of %d bytes: %d bytes are in memory at entry %d, want at most %d", size, bytes, index, most)
				}
			}
			if forgotten == 0 {
				t.Errorf("entries of %d bytes: none was dropped from memory", size)
			}
		}
	}
}
