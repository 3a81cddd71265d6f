package doctor

import (
	"strings"
	"testing"
)

func TestPrintable_neverCutsWithinACommand(t *testing.T) {
	text := "Bring the node back; or start empty: skep volume give-up" + strings.Repeat(" shop_data", maxText)
	if got := printable(text); got != "Bring the node back." {
		t.Errorf("got %q", got)
	}
}
