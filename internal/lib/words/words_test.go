package words_test

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/words"
)

func TestWords(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{words.Printable("a\x1b[2J\n\tb\u009b\u202ec größer"), "a [2J  b  c größer"},
		{words.Printable("a\x9bb"), "a\ufffdb"},
		{words.Shorten("größer", 8), "größer"},
		{words.Shorten("größer", 3), "gr…"},
		{words.Duration(90 * time.Second), "1m30s"},
		{words.Duration(10 * time.Minute), "10m"},
		{words.Duration(2 * time.Hour), "2h"},
		{words.List(nil), ""},
		{words.List([]string{"a"}), "a"},
		{words.List([]string{"a", "b", "c"}), "a, b and c"},
		{words.List(words.First([]string{"a", "b"}, 2)), "a and b"},
		{words.List(words.First([]string{"a", "b", "c"}, 1)), "a and 2 more"},
		{words.Count(0, "task"), "0 tasks"},
		{words.Count(1, "task"), "1 task"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
