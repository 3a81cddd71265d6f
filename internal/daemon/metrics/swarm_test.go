package metrics_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// leading is the state of a leader, with a different value for each count.
var leading = metrics.Swarm{ID: "s", NodeID: "n", Manager: true, CertificateFrom: time.Unix(1000, 0), CertificateTo: time.Unix(2000, 0), Leader: &manager.Counts{
	Nodes: map[string]int{"ready": 3, "down": 0}, Tasks: map[string]int{"running": 7}, Services: 4, Networks: 5, Secrets: 6, Configs: 8,
	EachService: []manager.ServiceCounts{
		{
			Name: "web", Desired: 9, Running: 2, Pending: map[string]int{"no_node": 4, "waiting": 3}, Failed: map[string]int{"port": 1},
			UpdateState: "paused", UpdateSince: time.UnixMilli(1700000000500),
		},
		{Name: "db"},
	},
	EachNode: []manager.NodeState{
		{ID: "n1", Hostname: "a", State: "ready", Availability: "active", DiskFull: true},
		{ID: "n2", Hostname: "b\xff", State: "down", Availability: "drain", DiskFull: true},
	},
	Managers: manager.ManagerCounts{Reachable: 7, Unreachable: 1},
	Forecasts: []*forecast.Stack{{Name: "shop", AsksForFailover: true, Losses: []forecast.Loss{
		{Hostname: "a", Outcome: forecast.Returns, Outage: time.Minute, MaxLoss: time.Hour},
		{Hostname: "b\xff", Outcome: forecast.StaysDown, Obstacle: &forecast.Obstacle{Cause: forecast.NoImage}},
		{Hostname: "c", Outcome: forecast.NotChecked, Doubt: forecast.Doubt{Cause: forecast.NoTask}},
	}}},
	Volumes: manager.VolumeCounts{
		Standbys: map[string]*volumestatus.Standby{
			"data": {Node: &volumestatus.Node{Hostname: "c"}, Time: time.Unix(1, 0), Frozen: time.Second / 2, Stale: true},
		},
		Waiting: map[manager.VolumeWait]int{{Service: "db", Volume: "data", Node: "b", State: "placed"}: 1},
		Moving:  map[string]int{"copying": 2},
	},
	Starts: manager.Durations{Count: 9, Seconds: 12.5, Within: map[float64]uint64{1: 6, 10: 9}},
}}

func TestWatch_exposesTheMetricsOfTheNodesRole(t *testing.T) {
	now := metrics.Swarm{}
	m := metrics.New("1", nil)
	m.Watch(func() metrics.Swarm { return now })
	names := func() (all []string) {
		for name := range scrape(t, m) {
			if strings.HasPrefix(name, "swarm_") {
				all = append(all, name)
			}
		}
		return all
	}
	if got := names(); len(got) != 0 {
		t.Errorf("without a swarm: got the metrics %v, want none", got)
	}
	now = metrics.Swarm{ID: "s", NodeID: "n"}
	if f := scrape(t, m); len(names()) != 2 || f.sample("swarm_node_info", "swarm_id", "s", "node_id", "n").GetGauge().GetValue() != 1 {
		t.Errorf("on a worker: got the metrics %v", names())
	}
	now.Manager = true
	if f := scrape(t, m); len(names()) != 3 || f.sample("swarm_manager_leader").GetGauge().GetValue() != 0 {
		t.Errorf("on a manager that isn't the leader: got the metrics %v", names())
	}
	now = leading
	f := scrape(t, m)
	for _, c := range []struct {
		name, state string
		want        float64
	}{
		{"swarm_node_manager", "", 1},
		{"swarm_manager_leader", "", 1},
		{"swarm_manager_nodes", "ready", 3},
		{"swarm_manager_nodes", "down", 0},
		{"swarm_manager_tasks_total", "running", 7},
		{"swarm_manager_services_total", "", 4},
		{"swarm_manager_networks_total", "", 5},
		{"swarm_manager_secrets_total", "", 6},
		{"swarm_manager_configs_total", "", 8},
	} {
		var labels []string
		if c.state != "" {
			labels = []string{"state", c.state}
		}
		if s := f.sample(c.name, labels...); s == nil || s.GetGauge().GetValue() != c.want {
			t.Errorf("%s %s: got %v, want %v", c.name, c.state, s, c.want)
		}
	}
	if h := f.sample("swarm_dispatcher_scheduling_delay_seconds").GetHistogram(); h.GetSampleCount() != 9 || h.GetSampleSum() != 12.5 || h.GetBucket()[0].GetCumulativeCount() != 6 {
		t.Errorf("got the scheduling delays %v", h)
	}
}

func TestWatchDisk_exposesOnlyWhatIsKnown(t *testing.T) {
	now := metrics.Disk{}
	m := metrics.New("1", nil)
	m.Watch(func() metrics.Swarm { return leading })
	m.WatchDisk(func() metrics.Disk { return now })
	if got := scrape(t, m)["skep_disk_used_ratio"]; got != nil {
		t.Errorf("a disk that is not measured: got %v", got)
	}
	now = metrics.Disk{Measured: true, UsedRatio: 0.5, ImagesRemoved: 2}
	f := scrape(t, m)
	used, removed := f.sample("skep_disk_used_ratio"), f.sample("skep_images_removed_total")
	if used.GetGauge().GetValue() != 0.5 || removed.GetCounter().GetValue() != 2 {
		t.Errorf("got %v and %v", used, removed)
	}
	if got := f["swarm_manager_node_disk_nearly_full"].GetMetric(); len(got) != 1 {
		t.Errorf("want only the node that is ready, got %v", got)
	}
}
