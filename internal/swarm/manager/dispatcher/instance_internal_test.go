package dispatcher

import (
	"errors"
	"testing"
	"time"
)

func TestAdmit_tellsAClonesRequestFromARestart(t *testing.T) {
	at := func(seconds float64) time.Time { return time.Unix(1000, int64(seconds*1e9)) }
	for name, row := range map[string]struct {
		heartbeat, retry float64 // the holder's last heartbeat, and the second request of the new process
		want             error
	}{
		"the holder lives on":       {1.5, 1.6, errClone},
		"a heartbeat was under way": {0.2, 1.6, errContested},
		"the holder has lost power": {0.2, 3.3, nil},
	} {
		r := newSessionTracker()
		_ = r.admit("n", "first", at(0), time.Second)
		id, _, _ := r.open("n", "", at(0), time.Second, func() {})
		if err := r.admit("n", "second", at(0.1), time.Second); !errors.Is(err, errContested) {
			t.Errorf("%s: first request: %v", name, err)
		}
		_, _ = r.heartbeat("n", id, at(row.heartbeat), time.Second)
		_, _ = r.heartbeat("n", "", at(row.retry), time.Second) // of the new process
		if err := r.admit("n", "second", at(row.retry), time.Second); !errors.Is(err, row.want) {
			t.Errorf("%s: got %v, want %v", name, err, row.want)
		}
	}
}
