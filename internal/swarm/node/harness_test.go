package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/node"
)

// testTimeout detects tests that hang, not slow machines.
const testTimeout = 4 * time.Minute

// machine is a node under test with its own state directory and loopback address, which it keeps
// over restarts.
type machine struct {
	t    *testing.T
	name string
	dir  string
	addr string // host:port
	cfg  func(*machineConfig)

	*node.Node
	cancel context.CancelFunc
	done   chan error
}

// machineConfig is what a test can change before a machine starts.
type machineConfig struct {
	node.Config
	node.Components
}

// subnet and port separate the tests of concurrent processes from each other and from a swarm of
// this machine: 127.0.0.0/8 is local, and the port is outside the ephemeral range.
var (
	subnet = fmt.Sprintf("127.%d.%d.", 1+os.Getpid()/250%250, os.Getpid()%250)
	port   = 12377
)

var machines atomic.Int32

func newAddr() string { return fmt.Sprintf("%s%d:%d", subnet, 1+machines.Add(1)%250, port) }

func newMachine(t *testing.T, name string) *machine {
	t.Helper()
	m := &machine{t: t, name: name, dir: filepath.Join(t.TempDir(), name), addr: newAddr()}
	m.start()
	t.Cleanup(m.stop)
	return m
}

func (m *machine) start() {
	m.t.Helper()
	cfg := machineConfig{Config: node.Config{
		Dir: m.dir, Listen: m.addr, Advertise: m.addr, JoinTimeout: testTimeout, Logger: slog.New(slog.DiscardHandler),
	}}
	cfg.Describe = func(context.Context) (*swarmv1.NodeDescription, error) {
		platform := &swarmv1.Platform{Os: "linux", Architecture: "x86_64"}
		return &swarmv1.NodeDescription{Hostname: m.name, Platform: platform}, nil
	}
	if os.Getenv("SKEP_TEST_LOG") != "" {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("on", m.name)
	}
	cfg.Logger = slog.New(moveChecker{cfg.Logger.Handler(), m.t})
	if m.cfg != nil {
		m.cfg(&cfg)
	}
	m.Node = node.New(cfg.Config)
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.done = cancel, make(chan error, 1)
	run := m.Node
	done := m.done
	go func() { done <- run.Run(ctx, cfg.Components) }()
}

// moveChecker fails the test if the node logs an illegal move of its state machine.
type moveChecker struct {
	slog.Handler
	t *testing.T
}

func (c moveChecker) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || c.Handler.Enabled(ctx, level)
}

func (c moveChecker) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "illegal change") {
		r.Attrs(func(a slog.Attr) bool { c.t.Errorf("%s: %v", r.Message, a); return true })
	}
	return c.Handler.Handle(ctx, r)
}

// stop ends the node as a signal would.
func (m *machine) stop() {
	if m.cancel == nil {
		return
	}
	m.cancel()
	m.cancel = nil
	select {
	case err := <-m.done:
		if err != nil {
			m.t.Errorf("%s: %v", m.name, err)
		}
	case <-time.After(testTimeout):
		m.t.Errorf("%s did not stop", m.name)
	}
}

func (m *machine) restart() {
	m.t.Helper()
	m.stop()
	m.start()
}

func (m *machine) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	m.t.Cleanup(cancel)
	return ctx
}

func (m *machine) initSwarm() {
	m.t.Helper()
	if _, err := m.Init(m.ctx(), node.InitRequest{Spec: &swarmv1.ClusterSpec{
		Annotations: &swarmv1.Annotations{Name: "default"},
		CaConfig:    &swarmv1.CAConfig{NodeCertExpiry: durationpb.New(90 * 24 * time.Hour)},
	}}); err != nil {
		m.t.Fatalf("Init: %v", err)
	}
}

// join adds m to the swarm of manager.
func (m *machine) join(manager *machine, role swarmv1.NodeRole) {
	m.t.Helper()
	tokens := manager.cluster().GetRootCa().GetJoinTokens()
	token := tokens.GetWorker()
	if role == swarmv1.NodeRole_MANAGER {
		token = tokens.GetManager()
	}
	if err := m.Join(m.ctx(), node.JoinRequest{RemoteAddrs: []string{manager.addr}, Token: token}); err != nil {
		m.t.Fatalf("%s: Join: %v", m.name, err)
	}
}

func (m *machine) control() swarmv1.ControlClient {
	m.t.Helper()
	var c swarmv1.ControlClient
	until(m.t, m.name+" serves requests", func() (ok bool) {
		var err error
		c, err = m.Control(m.ctx())
		return err == nil
	})
	return c
}

// cluster returns the swarm's cluster object. On a busy machine the leader may change at any time,
// so requests are retried.
func (m *machine) cluster() *swarmv1.Cluster {
	m.t.Helper()
	var found *swarmv1.Cluster
	until(m.t, m.name+" knows its swarm", func() bool {
		c, err := m.Control(m.ctx())
		if err != nil {
			return false
		}
		answer, err := c.ListClusters(m.ctx(), &swarmv1.ListClustersRequest{})
		if err != nil || len(answer.GetClusters()) != 1 {
			return false
		}
		found = answer.GetClusters()[0]
		return true
	})
	return found
}

// updateCluster changes the cluster spec.
func (m *machine) updateCluster(change func(*swarmv1.ClusterSpec)) {
	m.t.Helper()
	until(m.t, "the swarm's settings are changed", func() bool {
		cluster := m.cluster()
		change(cluster.GetSpec())
		_, err := m.control().UpdateCluster(m.ctx(), &swarmv1.UpdateClusterRequest{
			ClusterId: cluster.GetId(), ClusterVersion: cluster.GetMeta().GetVersion(), Spec: cluster.GetSpec(),
		})
		return err == nil
	})
}

// nodes returns the swarm's nodes by hostname, or nil if m cannot list them.
func (m *machine) nodes() map[string]*swarmv1.Node {
	c, err := m.Control(m.ctx())
	if err != nil {
		return nil
	}
	answer, err := c.ListNodes(m.ctx(), &swarmv1.ListNodesRequest{})
	if err != nil {
		return nil
	}
	all := map[string]*swarmv1.Node{}
	for _, n := range answer.GetNodes() {
		all[n.GetDescription().GetHostname()] = n
	}
	return all
}

// until blocks until ok returns true.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	late := time.After(testTimeout)
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for !ok() {
		select {
		case <-look.C:
		case <-late:
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (m *machine) untilState(want node.State) {
	m.t.Helper()
	until(m.t, fmt.Sprintf("%s is %s", m.name, want), func() bool { return m.Local().State == want })
}

// untilManagers blocks until m sees exactly these managers as reachable.
func (m *machine) untilManagers(want ...*machine) {
	m.t.Helper()
	until(m.t, "the managers are the expected ones", func() bool {
		all := m.nodes()
		n := 0
		for _, node := range all {
			if node.GetManagerStatus() != nil {
				n++
			}
		}
		for _, w := range want {
			if all[w.name].GetManagerStatus().GetReachability() != swarmv1.RaftMemberStatus_REACHABLE || !w.Local().Manager {
				return false
			}
		}
		return n == len(want)
	})
}

// setRole sets the desired role of a node.
func (m *machine) setRole(of *machine, role swarmv1.NodeRole) {
	m.t.Helper()
	until(m.t, fmt.Sprintf("%s may become %s", of.name, role), func() bool {
		n := m.nodes()[of.name]
		if n == nil {
			return false
		}
		spec := proto.CloneOf(n.GetSpec()) // the store may share it
		spec.DesiredRole = role
		_, err := m.control().UpdateNode(m.ctx(), &swarmv1.UpdateNodeRequest{NodeId: n.GetId(), NodeVersion: n.GetMeta().GetVersion(), Spec: spec})
		return err == nil
	})
}

// files lists all files in a folder of the node's state directory.
func (m *machine) files(folder string) []string {
	m.t.Helper()
	var all []string
	err := filepath.WalkDir(filepath.Join(m.dir, folder), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			all = append(all, path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // managers remove old files
		}
		return err
	})
	if err != nil {
		m.t.Fatal(err)
	}
	return all
}

// diskHolds reports whether a file contains any of these texts unencrypted.
func (m *machine) diskHolds(texts ...string) bool {
	for _, file := range m.files("") {
		f, err := os.Open(file)
		if err != nil {
			return true // try again
		}
		content, err := io.ReadAll(io.LimitReader(f, 4<<20)) // log files are preallocated
		f.Close()
		if err != nil {
			return true
		}
		for _, text := range texts {
			if bytes.Contains(content, []byte(text)) {
				return true
			}
		}
	}
	return false
}

// concurrently runs f for all machines at once and waits for them.
func concurrently(all []*machine, f func(*machine)) {
	var wg sync.WaitGroup
	for _, m := range all {
		wg.Go(func() { f(m) })
	}
	wg.Wait()
}
