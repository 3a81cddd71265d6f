package stackdata

import (
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// SnapshotOverview returns what the store has about snapshots.
func SnapshotOverview(v *store.View) snapshot.Overview {
	return snapshot.OverviewOf(v.Secrets.ByName(snapshot.SettingsName), v.Resources.ByName(snapshot.RecordName), v.Services.Unordered())
}
