package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// Health is a snapshot of a node's problems. Unlike [Swarm], a locked node has it, too.
type Health struct {
	State      string              // as in docker info
	Findings   map[string]int      // by their check
	Paths      map[Path]bool       // whether each works
	LastBackup time.Time           // zero if none is known
	Faults     map[Fault]time.Time // with their starts; only on a manager that watches the swarm
	Snapshots  snapshot.Overview
}

// Fault identifies a fault that skep doctor finds in the swarm.
type Fault struct{ Check, Node, Peer, Subject string }

// Path is a port of another node.
type Path struct{ PeerID, Peer, Port string }

// WatchHealth adds metrics of the node's problems. now is called for each scrape and must not block.
func (m *Metrics) WatchHealth(now func() Health) { m.registry.MustRegister(health(now)) }

// health collects metrics at each scrape.
type health func() Health

// Describe implements [prometheus.Collector]. It sends nothing, because most series come and go.
func (health) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (now health) Collect(out chan<- prometheus.Metric) {
	h := now()
	newGauges(out, "skep_node_state", "1 for the state of this node in its swarm.", "state").send(1, h.State)
	findings := newGauges(out, "skep_findings", "Problems of this node that skep doctor would report.", "check")
	for check, n := range h.Findings {
		findings.send(float64(n), check)
	}
	faults := newGauges(out, "skep_fault_start_timestamp_seconds", "Start of a current fault.", "check", "node", "peer", "subject")
	for f, since := range h.Faults {
		faults.send(seconds(since), f.Check, f.Node, f.Peer, f.Subject)
	}
	paths := newGauges(out, "skep_path_up", "Whether packets reach a port of another node.", "peer_id", "peer", "port")
	for p, up := range h.Paths {
		paths.send(float64(number(up)), p.PeerID, p.Peer, p.Port)
	}
	snapshots := newGauges(out, "skep_last_snapshot_timestamp_seconds", "Time of a stack's last snapshot, or 0.", "stack")
	for stack, s := range h.Snapshots.Stacks {
		snapshots.send(float64(max(0, s.Time.Unix())), stack)
	}
	tests := newGauges(out, "skep_last_snapshot_test_timestamp_seconds", "Time of the last test that a stack's snapshot has passed, or 0.", "stack")
	for stack := range h.Snapshots.Stacks {
		tests.send(float64(max(0, h.Snapshots.Tests[stack].Time.Unix())), stack)
	}
	if last := max(h.LastBackup.Unix(), h.Snapshots.Swarm.Time.Unix()); last > 0 {
		newGauges(out, "skep_last_backup_timestamp_seconds", "Time of the swarm's last backup.").send(float64(last))
	}
}
