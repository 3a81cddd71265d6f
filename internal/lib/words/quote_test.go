package words_test

import (
	"os/exec"
	"testing"

	"github.com/skep/skep/internal/lib/words"
)

func TestQuote_givesAShellTheTextAsOneWord(t *testing.T) {
	for _, text := range []string{
		"", "plain", "a b", "it's", `"$HOME"`, "$(id)", "a\nb", "*", "~", "#", "a;b", `a\b`, "{a,b}", "größer",
	} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '<%s>' "+words.Quote(text)).Output()
		if got, want := string(out), "<"+text+">"; err != nil || got != want {
			t.Errorf("the shell got %q, want %q: %v", got, want, err)
		}
	}
}
