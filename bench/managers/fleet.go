package managers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/node"
)

// label is an engine label of simulated nodes, so that services can be kept off real ones.
const label = "skep-bench"

// fleet is a set of nodes without real engines. They are real members of the swarm, with certificates,
// sessions, heartbeats and reported tasks.
type fleet struct {
	dir     string
	running sync.WaitGroup
	nodes   []*worker
	starts  starts
	traffic rpcTraffic
	// witnesses are the nodes that keep the members of their networks.
	witnesses   []*follower
	dropMembers grpc.DialOption // for all others
}

type worker struct {
	engine *sim.Executor
	node   *node.Node
	stop   context.CancelFunc
	cable  cable
}

// newFleet creates the directory for the nodes' files, in memory where possible: thousands of nodes
// would overload a single disk.
func newFleet() (*fleet, error) {
	parent := "/dev/shm"
	if _, err := os.Stat(parent); err != nil {
		parent = ""
	}
	dir, err := os.MkdirTemp(parent, "skep-bench")
	return &fleet{dir: dir, dropMembers: dropMembers(), traffic: rpcTraffic{bytes: map[string]int{}}}, err
}

// equipment says what simulated nodes have besides tasks.
type equipment struct {
	timing     sim.Timing
	networks   bool // they follow their networks
	overlay    bool // they report Docker's overlay driver, which Docker's managers require for tasks in networks
	engine     bool // managers follow their containers
	containers int  // that each engine has besides those of tasks
}

// add creates a node, and returns what it runs with.
func (f *fleet) add(with equipment) (*worker, node.Components) {
	name := fmt.Sprint(label, "-", len(f.nodes))
	w := &worker{engine: sim.New(with.timing)}
	options := []grpc.DialOption{grpc.WithContextDialer(w.cable.dial), grpc.WithStatsHandler(&f.traffic)}
	components := node.Components{
		Executor: timedEngine{w.engine, &f.starts},
		Describe: func(context.Context) (*swarmv1.NodeDescription, error) { return describe(name, with), nil },
	}
	if with.engine {
		shown := newShownEngine(w.engine, name, with.containers)
		components.Executor, components.EngineAPI = timedEngine{shown, &f.starts}, shown.engineAPI()
	}
	if with.networks {
		networks := &follower{ready: map[string]map[string]int{}}
		components.Networks = networks
		if len(f.nodes)%witnessEvery == 0 {
			f.witnesses = append(f.witnesses, networks)
		} else {
			options = append(options, f.dropMembers)
		}
	}
	w.node = node.New(node.Config{Dir: filepath.Join(f.dir, name), Ephemeral: true, DialOptions: options})
	f.nodes = append(f.nodes, w)
	return w, components
}

// join adds nodes to the swarm, atATime of them concurrently. They run until ctx is done.
func (f *fleet) join(ctx context.Context, number, atATime int, with equipment, to node.JoinRequest) error {
	failed := make([]error, number)
	slots := make(chan struct{}, atATime)
	var joining sync.WaitGroup
	for i := range number {
		w, components := f.add(with)
		ctx, off := context.WithCancel(ctx)
		w.stop = off
		slots <- struct{}{}
		f.running.Go(func() { _ = w.node.Run(ctx, components) })
		joining.Go(func() {
			defer func() { <-slots }()
			failed[i] = w.node.Join(ctx, to)
		})
	}
	joining.Wait()
	for _, err := range failed {
		if err != nil && !errors.Is(err, node.ErrJoinTimeout) { // the node continues in the background
			return fmt.Errorf("a simulated node joins: %w", err)
		}
	}
	return nil
}

func describe(name string, with equipment) *swarmv1.NodeDescription {
	d := &swarmv1.NodeDescription{
		Hostname: name, Platform: &swarmv1.Platform{Os: "linux", Architecture: "x86_64"},
		Resources: &swarmv1.Resources{NanoCpus: 2e9, MemoryBytes: 4 << 30},
		Engine:    &swarmv1.EngineDescription{EngineVersion: "simulated", Labels: map[string]string{label: "yes"}},
	}
	if with.overlay {
		d.Engine.Plugins = []*swarmv1.PluginDescription{{Type: "Network", Name: "overlay"}}
	}
	return d
}

// cutPower stops the first nodes without a word to the managers. It returns their IDs, and the number of
// tasks that they ran.
func (f *fleet) cutPower(number int) (ids []string, tasks int) {
	lost := f.nodes[:number]
	for _, w := range lost {
		w.cable.cut.Store(true)
	}
	for _, w := range lost {
		ids, tasks = append(ids, w.node.Local().NodeID), tasks+len(w.engine.Running())
		w.stop()
	}
	return ids, tasks
}

// resetConnections breaks the connections of all running nodes, and returns the number of these.
func (f *fleet) resetConnections() (nodes int) {
	for _, w := range f.nodes {
		if !w.cable.cut.Load() {
			w.cable.close()
			nodes++
		}
	}
	return nodes
}

// dials returns how often nodes have tried to connect.
func (f *fleet) dials() (all int) {
	for _, w := range f.nodes {
		all += int(w.cable.dials.Load())
	}
	return all
}

// tasks returns the number of running tasks on running nodes.
func (f *fleet) tasks() int {
	running := 0
	for _, w := range f.nodes {
		if !w.cable.cut.Load() {
			running += len(w.engine.Running())
		}
	}
	return running
}

// close waits for the nodes, whose context must be done, and removes their files.
func (f *fleet) close() error {
	f.running.Wait()
	for _, w := range f.nodes {
		w.cable.close()
	}
	return os.RemoveAll(f.dir)
}

// starts records the time from the creation or update of a service until its tasks have started on
// their nodes.
type starts struct {
	mu      sync.Mutex
	ordered map[string]time.Time     // by service; guarded by mu
	took    []time.Duration          // guarded by mu
	first   map[string]time.Duration // of the first task, by service; guarded by mu
}

// reset starts a new measurement.
func (s *starts) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ordered, s.took, s.first = map[string]time.Time{}, nil, map[string]time.Duration{}
}

// markRequested marks the time at which tasks of a service were requested.
func (s *starts) markRequested(service string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ordered[service] = time.Now()
}

func (s *starts) add(service string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, ok := s.ordered[service]; ok {
		s.took = append(s.took, time.Since(at))
		s.first[service] = cmp.Or(s.first[service], time.Since(at))
	}
}

// sorted returns the durations of all tasks, and those of the first task of each service.
func (s *starts) sorted() (all, first []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(s.took)), slices.Sorted(maps.Values(s.first))
}

func (s *starts) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.took)
}
