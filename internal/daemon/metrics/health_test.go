package metrics_test

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func TestHealth_hasTheTimesOfSnapshots(t *testing.T) {
	m := metrics.New("1.0", busy)
	m.WatchHealth(func() metrics.Health {
		return metrics.Health{LastBackup: time.Unix(10, 0), Snapshots: snapshot.Overview{
			Swarm: snapshot.Status{Time: time.Unix(20, 0)}, Stacks: map[string]snapshot.Status{"new": {}, "shop": {Time: time.Unix(30, 0)}},
		}}
	})
	all := scrape(t, m)
	stacks := all["skep_last_snapshot_timestamp_seconds"].GetMetric()
	if len(stacks) != 2 || stacks[0].GetGauge().GetValue() != 0 || stacks[1].GetGauge().GetValue() != 30 {
		t.Errorf("got the snapshots %v", stacks)
	}
	if got := all["skep_last_backup_timestamp_seconds"].GetMetric()[0].GetGauge().GetValue(); got != 20 {
		t.Errorf("the last backup is at %v", got)
	}
}
