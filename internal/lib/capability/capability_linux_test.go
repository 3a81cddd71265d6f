package capability

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestHave_agreesWithTheKernel(t *testing.T) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Skip("no /proc here: ", err)
	}
	_, line, _ := strings.Cut(string(status), "\nCapEff:")
	line, _, _ = strings.Cut(line, "\n")
	all, err := strconv.ParseUint(strings.TrimSpace(line), 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	for c := range 64 {
		if want := all&(1<<c) != 0; Have(c) != want {
			t.Errorf("capability %d: %t, want %t", c, !want, want)
		}
	}
}
