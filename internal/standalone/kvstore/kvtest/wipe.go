package kvtest

import (
	"fmt"
	"testing"
	"time"
)

// wiped restarts the server without its data, and with lower revisions than its clients have seen.
func (s Suite) wiped(t *testing.T) {
	store, reader, at := s.open(t), s.open(t), prefix(t)
	p := pairs(at, "a:1", "b:1", "c:1")
	updates := startWatch(t, reader, at)
	updates.await()
	for i := range 20 {
		passing := pairs(at, fmt.Sprintf("z:%d", i+1))
		must(t, store.Announce(within(t, soon), passing[0], s.TTL))
		withdraw(t, store, passing)
	}
	if _, err := reader.List(within(t, soon), at); err != nil { // sees revisions, too
		t.Error(err)
	}
	must(t, store.Announce(within(t, soon), p[1], s.TTL)) // last, because the writes above may take longer than the TTL
	updates.await(p[1])
	s.Wipe(t)
	announceSoon(t, store, p[0])
	announceSoon(t, store, p[1])
	updates.await(p[:2]...)
	announceSoon(t, store, p[2])
	updates.await(p...)
	listed := func() bool {
		got, err := reader.List(within(t, soon), at)
		return err == nil && len(got) == len(p)
	}
	for until := time.Now().Add(soon); !listed(); pause(t.Context(), 200*time.Millisecond) {
		if time.Now().After(until) {
			t.Fatal("the announcements were not restored after the loss of all data")
		}
	}
	withdraw(t, store, p)
	updates.await()
}
