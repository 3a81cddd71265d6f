package networks

import (
	"strings"
	"testing"
)

func TestReplaceNetworkID(t *testing.T) {
	old, other := strings.Repeat("a", 64), strings.Repeat("b", 64)
	entry := `{"Labels":{"x":"` + old + `","y":"\"NetworkID\":\"` + old + `\""},"Networks":{"n":{"NetworkID":"` + old + `"},"m":{"NetworkID":"` + other + `","IP":"1"},"o":{"NetworkID":"` + old + `"}}}`
	for _, id := range []string{"short", strings.Repeat("c", 64)} {
		want := strings.ReplaceAll(entry, `"NetworkID":"`+old, `"NetworkID":"`+id)
		if got := string(ReplaceID([]byte(entry), old, id)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	// No allocations per list entry, because lists can be long.
	buffer := make([]byte, len(entry))
	if n := testing.AllocsPerRun(100, func() {
		copy(buffer, entry)
		ReplaceID(buffer, old, "short")
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
