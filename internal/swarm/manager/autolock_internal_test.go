package manager

import (
	"bytes"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
)

func TestAutolock_locksAndUnlocksTheKeysOfEachManager(t *testing.T) {
	root := catest.Root(t)
	first := found(t, root)
	cfg := config(t, root, "second", first)
	var locked atomic.Bool
	cfg.Locked = func() { locked.Store(true) }
	second := run(t, cfg)
	second.awaitReady()
	before, err := cfg.Files.Keys()
	if err != nil {
		t.Fatal(err)
	}

	setUnlockKey := func(keys ...*swarmv1.EncryptionKey) {
		until(t, "the leader has stored the unlock key", func() bool {
			l := leader([]*running{first, second})
			return l != nil && l.store.Update(t.Context(), func(tx *store.Tx) error {
				cluster := proto.CloneOf(tx.Clusters.Get("cluster"))
				cluster.UnlockKeys = keys
				return tx.Update(cluster)
			}) == nil
		})
	}
	key := ca.NewUnlockKey()
	setUnlockKey(&swarmv1.EncryptionKey{Subsystem: managerKeys, Key: key})
	for _, m := range []*running{first, second} {
		until(t, "its keys are locked", func() bool { now, _ := m.cfg.Files.KEK(); return bytes.Equal(now, key) })
	}
	until(t, "the node is told to replace its own key", locked.Load)
	until(t, "the log has a key that was never on disk in plain", func() bool {
		now, err := cfg.Files.Keys()
		return err == nil && !now.NeedsRotation && !bytes.Equal(now.Current, before.Current)
	})

	setUnlockKey()
	for _, m := range []*running{first, second} {
		until(t, "its keys are unlocked", func() bool { now, _ := m.cfg.Files.KEK(); return len(now) == 0 })
	}
}
