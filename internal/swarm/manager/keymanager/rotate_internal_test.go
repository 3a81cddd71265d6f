package keymanager

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/longtest"
)

// Engines need three keys of 16 bytes in each subsystem, each distributed two rotations before it
// is dropped, and unique Lamport times.
func TestRotate_replacesOneKeyInEachSubsystem(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		now := time.Unix(rapid.Int64Range(0, 1<<31).Draw(t, "now"), 0)
		clock := rapid.Uint64Range(0, 1<<16).Draw(t, "clock")
		var keys []*swarmv1.EncryptionKey
		for range rapid.IntRange(1, 6).Draw(t, "rotations") {
			before := keys
			keys, clock = rotate(keys, clock, now)
			times := make(map[uint32]bool)
			for _, key := range keys {
				if len(key.GetKey()) != 16 || key.GetLamportTime() > clock || times[uint32(key.GetLamportTime())] {
					t.Fatalf("got a %s key of %d bytes with Lamport time %d, clock %d", key.GetSubsystem(), len(key.GetKey()), key.GetLamportTime(), clock)
				}
				times[uint32(key.GetLamportTime())] = true
			}
			for _, subsystem := range subsystems() {
				old, next := ofSubsystem(before, subsystem), ofSubsystem(keys, subsystem)
				if len(next) != 3 || len(old) > 0 && (next[0] != old[1] || next[1] != old[2]) {
					t.Fatalf("%s: the keys changed from %v to %v, want one to be replaced", subsystem, old, next)
				}
			}
			now = now.Add(time.Duration(rapid.Int64Range(-1000, 100000).Draw(t, "seconds later")) * time.Second)
		}
	})
}
