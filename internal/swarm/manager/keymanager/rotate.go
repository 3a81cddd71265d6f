package keymanager

import (
	"cmp"
	"crypto/rand"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// keysEach is the number of keys per subsystem. Engines encrypt with the second oldest: so each
	// key has been distributed before it is used, and is kept until no engine uses it any more.
	keysEach = 3
	keySize  = 16
)

// subsystems returns the names that engines use.
func subsystems() []string { return []string{"networking:gossip", "networking:ipsec"} }

// Lamport times must grow, and differ in their low 32 bits, which engines put into encrypted
// packets. Here the Lamport time is the second in which a key was created, or slightly later. So a
// new leader knows how old the keys are, and doesn't start the 12 hours again.

// createdAt returns the time at which the newest keys were created, or the zero time if keys are
// missing. If the clock was ahead then, it returns known, the time since which this manager has had
// the keys.
func createdAt(c *swarmv1.Cluster, known, now time.Time) time.Time {
	for _, subsystem := range subsystems() {
		if len(ofSubsystem(c.GetNetworkBootstrapKeys(), subsystem)) < keysEach {
			return time.Time{}
		}
	}
	age := now.Sub(time.Unix(int64(c.GetEncryptionKeyLamportClock()), 0))
	if age < now.Sub(known) {
		return known
	}
	return now.Add(-age) // with now's monotonic clock, so it stays correct if the wall clock is set back
}

// rotate returns the next keys and clock: each subsystem gets a new key and loses its oldest.
// Missing keys are created.
func rotate(keys []*swarmv1.EncryptionKey, clock uint64, now time.Time) ([]*swarmv1.EncryptionKey, uint64) {
	var next []*swarmv1.EncryptionKey
	clock = max(clock, uint64(max(0, now.Unix())))
	for _, subsystem := range subsystems() {
		have := ofSubsystem(keys, subsystem)
		have = have[max(0, len(have)-keysEach+1):]
		for len(have) < keysEach {
			clock++
			have = append(have, &swarmv1.EncryptionKey{
				Subsystem:   subsystem,
				Algorithm:   swarmv1.EncryptionKey_AES_128_GCM,
				Key:         newKey(),
				LamportTime: clock,
			})
		}
		next = append(next, have...)
	}
	return next, clock
}

// ofSubsystem returns the keys of a subsystem, oldest first.
func ofSubsystem(keys []*swarmv1.EncryptionKey, subsystem string) []*swarmv1.EncryptionKey {
	var have []*swarmv1.EncryptionKey
	for _, key := range keys {
		if key.GetSubsystem() == subsystem {
			have = append(have, key)
		}
	}
	slices.SortFunc(have, func(a, b *swarmv1.EncryptionKey) int {
		return cmp.Compare(a.GetLamportTime(), b.GetLamportTime())
	})
	return have
}

func newKey() []byte {
	key := make([]byte, keySize)
	_, _ = rand.Read(key) // never fails: crypto/rand ends the process instead
	return key
}
