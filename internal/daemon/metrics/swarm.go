package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skep/skep/internal/swarm/manager"
)

// Swarm is a snapshot of a node's state in its swarm. Metrics that Docker Engine has, too, have the
// same names, for existing dashboards.
type Swarm struct {
	ID, NodeID string // empty outside of a swarm
	Manager    bool
	// Validity of the node's certificate; zero without one.
	CertificateFrom, CertificateTo time.Time

	Leader *manager.Counts // nil on other nodes
}

// Watch adds metrics of the swarm. now is called for each scrape and must not block.
func (m *Metrics) Watch(now func() Swarm) { m.registry.MustRegister(swarm(now)) }

// swarm collects metrics at each scrape.
type swarm func() Swarm

var _ prometheus.Collector = swarm(nil)

// Describe implements [prometheus.Collector]. It sends nothing, because the metrics depend on the
// node's role.
func (swarm) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (now swarm) Collect(out chan<- prometheus.Metric) {
	s := now()
	if s.ID == "" {
		return
	}
	gauge := func(name, help string, n int) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), prometheus.GaugeValue, float64(n))
	}
	byState := func(name, help string, counts map[string]int) {
		desc := prometheus.NewDesc(name, help, []string{"state"}, nil)
		for state, n := range counts {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n), state)
		}
	}
	out <- prometheus.MustNewConstMetric(prometheus.NewDesc("swarm_node_info", "Which node this is.", []string{"swarm_id", "node_id"}, nil),
		prometheus.GaugeValue, 1, s.ID, s.NodeID)
	gauge("swarm_node_manager", "Whether this node is a manager.", number(s.Manager))
	if !s.CertificateTo.IsZero() {
		newGauges(out, "swarm_node_certificate_not_before_timestamp_seconds", "Begin of the validity of this node's certificate.").send(seconds(s.CertificateFrom))
		newGauges(out, "swarm_node_certificate_not_after_timestamp_seconds", "End of the validity of this node's certificate.").send(seconds(s.CertificateTo))
	}
	if s.Manager {
		gauge("swarm_manager_leader", "Whether this manager leads.", number(s.Leader != nil))
	}
	l := s.Leader
	if l == nil {
		return
	}
	byState("swarm_manager_nodes", "Nodes by their state.", l.Nodes)
	byState("swarm_manager_members", "Managers by their state.",
		map[string]int{"reachable": l.Managers.Reachable, "unreachable": l.Managers.Unreachable})
	gauge("swarm_manager_spare_members", "How many more managers can fail until the swarm has no leader.", l.Managers.Spare())
	collectNodes(out, l.EachNode)
	collectServices(out, l.EachService)
	collectVolumes(out, l.Volumes)
	collectForecasts(out, l.Forecasts)
	byState("swarm_manager_tasks_total", "Tasks by their state.", l.Tasks)
	gauge("swarm_manager_services_total", "Services.", l.Services)
	gauge("swarm_manager_networks_total", "Networks.", l.Networks)
	gauge("swarm_manager_secrets_total", "Secrets.", l.Secrets)
	gauge("swarm_manager_configs_total", "Configs.", l.Configs)
	out <- prometheus.MustNewConstHistogram(prometheus.NewDesc("swarm_dispatcher_scheduling_delay_seconds",
		"Time from the creation of a task until it ran.", nil, nil), l.Starts.Count, l.Starts.Seconds, l.Starts.Within)
}

func number(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
