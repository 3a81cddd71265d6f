package lastseen_test

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/lastseen"
)

func TestTable_keepsTheLatestTimeOfEachKey(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	var table lastseen.Table
	table.Note("a", at(20))
	table.Note("a", at(10))
	table.Note("old", at(5))
	table.ForgetBefore(at(6))
	for _, c := range []struct {
		key         string
		floor, want int64
	}{{"a", 1, 20}, {"a", 30, 30}, {"old", 1, 1}, {"unknown", 2, 2}} {
		if got := table.Last(c.key, at(c.floor)); !got.Equal(at(c.want)) {
			t.Errorf("Last(%q, %d) is %d, want %d", c.key, c.floor, got.Unix(), c.want)
		}
	}
}
