package streams

import (
	"testing"
	"time"
)

func TestInOrder_sortsWithinItsWindow(t *testing.T) {
	one := line{Parts: []part{{Text: "a"}}}.size()
	for window, want := range map[int]string{0: "cdbae", one: "cbade", sortWindow: "abcde"} {
		lines := make(chan line, 5)
		for i, second := range []int64{3, 3, 2, 1, 3} {
			lines <- line{Time: time.Unix(second, 0), Parts: []part{{Text: "cdbae"[i : i+1]}}}
		}
		close(lines)
		got := ""
		for l := range inOrder(lines, window) {
			got += l.Parts[0].Text
		}
		if got != want {
			t.Errorf("with a window of %d bytes: got %s, want %s", window, got, want)
		}
	}
}
