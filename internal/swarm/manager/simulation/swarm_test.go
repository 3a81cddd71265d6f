package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	clusterID  = "cluster"
	nodeMemory = 8 << 30
	nodeGPUs   = 2
	// minNodes is the smallest number of nodes of a swarm.
	minNodes = 3
)

// ended is a canceled context, for calls that must not block.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// simulatedSwarm is a simulated swarm with its environment. One goroutine injects all faults.
type simulatedSwarm struct {
	rng        *rand.Rand
	transcript *transcript
	rules      *invariants
	log        *raftLog
	network    *network
	managers   []*manager
	nodes      []*node
	removed    []*node // nodes that were removed from the swarm
	services   int     // created so far
	machine    func(id, hostname string, writes bool) *node

	combined bool // services draw all labels and settings, and users deploy a stack
	releases int  // images that combined services have had

	hasVolumes bool // users create services with volumes
	sharesData bool // most services with volumes have the label skep.shared-data
	storage    *storage
	volumes    []string    // names, in the order of their creation
	backup     *store.View // nil before the first one
	commands   int         // of skep volume, so far
}

func newRNG(seed uint64, what string) *rand.Rand {
	n := uint64(0)
	for _, c := range what {
		n = n*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(seed, n))
}

// newSimulatedSwarm creates three managers, one of which leads, and some nodes. dir creates a folder. The options
// are called before anything runs.
func newSimulatedSwarm(seed uint64, dir func() string, options ...func(*simulatedSwarm)) *simulatedSwarm {
	t := &transcript{began: time.Now()}
	w := &simulatedSwarm{rng: newRNG(seed, "fate"), transcript: t, rules: newInvariants(t), network: newNetwork(newRNG(seed, "network"))}
	w.log = newRaftLog(newRNG(seed, "log"), w.rules.onCommit)
	w.rules.truth = w.log.committedStore.View
	w.storage = newStorage(newRNG(seed, "storage"), w.rules, w.network)
	w.rules.storage = w.storage
	log := slog.New(logs{transcript: t})
	does := &load{view: w.log.committedStore.View, used: map[string]usage{}}
	for i := range 3 {
		w.managers = append(w.managers, newManager(fmt.Sprintf("m%d", i+1), w.members, log))
		w.managers[i].measure = does.measure
		w.managers[i].engines = w.storage.newClient(w.managers[i].id)
	}
	w.machine = func(id, hostname string, writes bool) *node {
		n := &node{id: id, swarm: w, engine: newEngine(id, newRNG(seed, "engine "+id), w.rules), rng: newRNG(seed, "agent "+id), log: log.With("at", id)}
		n.hostname = hostname
		w.storage.attach(n.engine, hostname)
		if writes {
			n.dir = dir()
		}
		w.rules.know(n.engine)
		return n
	}
	writes := w.rng.IntN(16) == 0
	for i := range minNodes + w.rng.IntN(6) {
		id := fmt.Sprintf("n%d", i+1)
		w.nodes = append(w.nodes, w.machine(id, id, writes))
	}
	for _, option := range options {
		option(w)
	}
	first := w.managers[w.rng.IntN(len(w.managers))]
	first.lead(w.log)
	w.bootstrap(first, newRNG(seed, "takeover").IntN(8) == 0)
	for _, n := range w.nodes {
		n.startAgent()
	}
	return w
}

func (w *simulatedSwarm) members() (all []*swarmv1.WeightedPeer) {
	for _, m := range w.managers {
		all = append(all, &swarmv1.WeightedPeer{Peer: &swarmv1.Peer{NodeId: m.id, Addr: address(m.id) + ":2377"}, Weight: 10})
	}
	return all
}

// address returns the address of a machine, such as m1 or n1.
func address(id string) string {
	return map[byte]string{'m': "10.9.0.", 'n': "10.9.1."}[id[0]] + id[1:]
}

// bootstrap stores the objects of a new swarm. While a takeover is open, managers log one entry at a time.
func (w *simulatedSwarm) bootstrap(m *manager, takeover bool) {
	labels := map[string]string{}
	if takeover {
		labels[skeplabel.Takeover] = skeplabel.TakeoverOpen
	}
	first := []store.Object{
		&swarmv1.Cluster{Id: clusterID, RootCa: &swarmv1.RootCA{CaCert: []byte("root")}, Spec: &swarmv1.ClusterSpec{
			Annotations:   &swarmv1.Annotations{Name: "default", Labels: labels},
			Orchestration: &swarmv1.OrchestrationConfig{TaskHistoryRetentionLimit: w.rng.Int64N(6)},
			Dispatcher:    &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(time.Duration(1+w.rng.IntN(5)) * time.Second)},
		}},
		control.IngressNetwork(),
		&swarmv1.Network{Id: "net", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "net"}, DriverConfig: &swarmv1.Driver{}, Ipam: &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{}}}},
	}
	for _, n := range w.nodes {
		first = append(first, newNode(n.id))
	}
	for len(first) > 0 {
		err := m.store.Update(context.Background(), func(tx *store.Tx) error {
			for _, o := range first {
				if err := tx.Create(store.Copy(o)); err != nil {
					return err
				}
			}
			return nil
		})
		if err == nil {
			return
		}
		time.Sleep(time.Second)
	}
}

// serverFor returns the manager that answers a node connected to m: m itself, or the leader.
func (w *simulatedSwarm) serverFor(m *manager) (servers, string, <-chan struct{}, error) {
	leader, over := w.log.leading()
	switch {
	case m.isLeader.Load():
		return m.answers, "", nil, nil
	case leader == nil || !w.network.connected(m.id, leader.id):
		return nil, "", nil, errNoLeader
	}
	return leader.answers, leader.id, over, nil
}

// elect ends the leader's term, and makes another manager the leader after a while.
func (w *simulatedSwarm) elect() {
	old, _ := w.log.leading()
	w.log.endTerm()
	silent := w.rng.IntN(3) == 0 // the old leader does not notice yet
	if old != nil && !silent {
		old.stopWhenDeposed()
	}
	time.Sleep(time.Duration(w.rng.Int64N(int64(2 * time.Second))))
	next := w.anyCandidate()
	if next == old {
		old.stopWhenDeposed()
	}
	w.transcript.logf("%s leads now; %v does not know it: %v", next.id, old.id, silent && next != old)
	next.lead(w.log)
	if silent && next != old {
		time.Sleep(time.Duration(w.rng.Int64N(int64(2 * time.Second))))
		old.stopWhenDeposed()
	}
}

// stop stops everything.
func (w *simulatedSwarm) stop() {
	for _, n := range slices.Concat(w.nodes, w.removed) {
		n.stopAgent()
	}
	w.log.endTerm()
	for _, m := range w.managers {
		m.stopWhenDeposed()
	}
	w.network.reset(func(*connection) bool { return true })
	time.Sleep(keepalive) // after which the servers of silent connections have noticed
}
