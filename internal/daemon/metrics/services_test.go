package metrics_test

import (
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/swarm/manager"
)

func TestWatch_exposesEachServiceAndNode(t *testing.T) {
	m := metrics.New("1", nil)
	m.Watch(func() metrics.Swarm { return leading })
	f := scrape(t, m)
	for _, c := range []struct {
		name   string
		labels []string
		want   float64
	}{
		{"swarm_service_tasks_desired", []string{"service", "web"}, 9},
		{"swarm_service_tasks", []string{"service", "web", "state", "running"}, 2},
		{"swarm_service_tasks", []string{"service", "web", "state", "pending"}, 7},
		{"swarm_service_tasks", []string{"service", "web", "state", "failed"}, 1},
		{"swarm_service_tasks", []string{"service", "db", "state", "failed"}, 0},
		{"swarm_service_tasks_by_reason", []string{"service", "web", "state", "pending", "reason", "no_node"}, 4},
		{"swarm_service_tasks_by_reason", []string{"service", "web", "state", "failed", "reason", "port"}, 1},
		{"swarm_service_update_state", []string{"service", "web", "state", "paused"}, 1},
		{"swarm_service_update_state_timestamp_seconds", []string{"service", "web"}, 1700000000.5},
		{"swarm_manager_node_state", []string{"node_id", "n2", "hostname", "b\uFFFD", "state", "down", "availability", "drain"}, 1},
		{"swarm_volume_waiting_tasks", []string{"service", "db", "volume", "data", "node", "b", "state", "placed"}, 1},
		{"swarm_volume_standby_stale", []string{"volume", "data"}, 1},
		{"swarm_volume_standby_freeze_seconds", []string{"volume", "data"}, 0.5},
		{"swarm_forecast_stays_down", []string{"stack", "shop", "service", "", "node", "b\uFFFD", "cause", "image", "failover", "auto"}, 1},
		{"swarm_forecast_not_checked", []string{"stack", "shop", "service", "", "node", "c", "cause", "no-task"}, 1},
		{"swarm_forecast_outage_seconds", []string{"stack", "shop", "service", "", "node", "a"}, 60},
		{"swarm_forecast_loss_seconds", []string{"stack", "shop", "service", "", "node", "a"}, 3600},
		{"swarm_volumes_moving", []string{"phase", "copying"}, 2},
		{"swarm_manager_members", []string{"state", "unreachable"}, 1},
		{"swarm_manager_spare_members", nil, 2},
		{"swarm_node_certificate_not_before_timestamp_seconds", nil, 1000},
		{"swarm_node_certificate_not_after_timestamp_seconds", nil, 2000},
	} {
		if s := f.sample(c.name, c.labels...); s == nil || s.GetGauge().GetValue() != c.want {
			t.Errorf("%s%q: got %v, want %v", c.name, c.labels, s, c.want)
		}
	}
	if n := len(f["swarm_service_update_state"].GetMetric()); n != 1 {
		t.Errorf("%d services have an update, want 1", n)
	}
}

// BenchmarkScrape scrapes the leader of 500 services, some of them with faults, and 1,000 nodes.
func BenchmarkScrape(b *testing.B) {
	swarm, leader := leading, *leading.Leader
	swarm.Leader = &leader
	for i := range 500 {
		s := manager.ServiceCounts{Name: fmt.Sprintf("service%d", i), Desired: 40, Running: 40, UpdateState: "completed", UpdateSince: time.Now()}
		if i%10 == 0 {
			s.Pending, s.Failed = map[string]int{"no_node": 1}, map[string]int{"exit": 3, "health": 1}
		}
		leader.EachService = append(leader.EachService, s)
	}
	for i := range 1000 {
		leader.EachNode = append(leader.EachNode, manager.NodeState{ID: fmt.Sprintf("id%d", i), Hostname: fmt.Sprintf("node%d", i), State: "ready", Availability: "active"})
	}
	m := metrics.New("1", nil)
	m.Watch(func() metrics.Swarm { return swarm })
	handler := m.Handler()
	b.ReportAllocs()
	for b.Loop() {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		if w.Code != 200 {
			b.Fatal(w.Body)
		}
	}
}
