package manager

import (
	"bytes"
	"context"
	"math"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// managerKeys is the subsystem of the key that encrypts managers' own keys, in Cluster.UnlockKeys.
const managerKeys = "swarm-manager"

// lockRetryDelay is the delay before a failed update of the key files is retried.
const lockRetryDelay = 10 * time.Second

// followCluster keeps this manager's key files locked or unlocked as the cluster object requires,
// and marks the manager as ready once that object has been replicated. changed is called when the
// cluster's settings may have changed. It returns when ctx is canceled.
func (m *Manager) followCluster(ctx context.Context, log *raftlog.Log, health *rpc.Health, changed func()) {
	defer faultlog.Ended(m.log, "unlock key")
	for ctx.Err() == nil {
		view, watch := m.store.Watch(store.KindCluster)
		for ctx.Err() == nil {
			timeout := time.Duration(math.MaxInt64)
			if cluster := view.Clusters.Get(m.cfg.Identity.Subject().ClusterID); cluster != nil {
				changed()
				m.once.Do(func() {
					health.Set("ControlAPI", true)
					close(m.ready)
				})
				if err := m.lockAs(cluster, log); err != nil {
					m.log.Error("cannot update the unlock key of this manager; retrying", "err", err,
						faultlog.Lasting("unlock key", "Keep the former unlock key, and check the disk with the state directory."))
					timeout = lockRetryDelay
				} else {
					faultlog.Ended(m.log, "unlock key")
				}
			}
			if !next(ctx, watch, timeout) {
				break // events were missed: watch again
			}
			view = m.store.View()
		}
		watch.Close()
	}
}

// next waits for the next change, at most for timeout. It returns false if changes were missed.
func next(ctx context.Context, watch *store.Watch, timeout time.Duration) bool {
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := watch.Next(wait)
	return err == nil || wait.Err() != nil
}

// UnlockKey returns the key that managers are locked with, or nil if autolock is off.
func UnlockKey(cluster *swarmv1.Cluster) []byte {
	for _, k := range cluster.GetUnlockKeys() {
		if k.GetSubsystem() == managerKeys {
			return k.GetKey()
		}
	}
	return nil
}

// lockAs updates the key files of this manager to the cluster's unlock key. Anyone with the old
// unlock key may have read the keys that it protected, so they are rotated.
func (m *Manager) lockAs(cluster *swarmv1.Cluster, log *raftlog.Log) error {
	now, version := m.cfg.Files.KEK()
	want := UnlockKey(cluster)
	if !bytes.Equal(now, want) && cluster.GetMeta().GetVersion().GetIndex() > version {
		if err := m.cfg.Files.Lock(want, cluster.GetMeta().GetVersion().GetIndex()); err != nil {
			return err
		}
		m.log.Info("the unlock key of this manager has changed", "locked", len(want) > 0)
		if len(want) > 0 && m.cfg.Locked != nil {
			m.cfg.Locked()
		}
	}
	keys, err := m.cfg.Files.Keys()
	if err != nil || !keys.NeedsRotation {
		return err
	}
	return log.RotateKey()
}
