package screen_test

import (
	"os"
	"strings"
	"testing"

	"github.com/skep/skep/internal/cli/screen"
)

func TestNew_givesColourOnlyToATerminalWithoutNoColor(t *testing.T) {
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	defer terminal.Close()
	t.Setenv("TERM", "xterm")
	for noColor, want := range map[string]bool{"": true, "1": false} {
		t.Setenv("NO_COLOR", noColor)
		if s := screen.New(terminal); s.Colored != want || s.Width != screen.Columns {
			t.Errorf("NO_COLOR=%s: got %+v", noColor, s)
		}
		if s := screen.New(new(strings.Builder)); s.Colored || s.Width != 0 {
			t.Errorf("without a terminal: got %+v", s)
		}
	}
}
