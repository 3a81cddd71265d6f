package doctor_test

import (
	"bufio"
	"context"
	"crypto/ecdh"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// swarm is a healthy swarm in memory, with a real Doctor and Prober on each machine. n1 leads.
type swarm struct {
	t          testing.TB
	store      *store.Store
	machines   []*machine
	byID       map[string]*machine
	byAddress  map[netip.Addr]*machine
	lastBackup time.Time

	// mu guards machines, and the field engine of each, for tests that change them while a Doctor runs.
	mu sync.Mutex

	requests, connections, packets atomic.Int64
}

// machine is a node of a swarm. Tests change its fields to cause faults.
type machine struct {
	*doctor.Doctor
	swarm   *swarm
	peer    pathprobe.Peer
	private pathprobe.Key
	prober  *pathprobe.Prober

	state     node.State
	err       string
	manages   bool
	leader    string   // node ID
	lost      []string // IDs of unreachable managers
	version   string
	engine    doctor.EngineStatus
	posted    []finding.Finding
	from, to  time.Time // of its certificate
	dirs      []string
	logger    *slog.Logger
	rawAnswer string // replaces the response to a manager

	frozen       atomic.Bool // accepts connections, and answers nothing
	engineFrozen bool
	lacksRestic  bool
	refuses      bool        // connections to its manager
	swarmModeOff atomic.Bool // by the engine's ping
	tunnelClosed atomic.Bool // drops incoming probes
}

// inSwarm runs test in a bubble with the machines n1, n2 …, of which the first ones are managers.
func inSwarm(t *testing.T, size, managers int, test func(*swarm)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(newSwarm(t, size, managers)) })
}

func newSwarm(t testing.TB, size, managers int) *swarm {
	s := &swarm{
		t: t, store: storetest.New(t), lastBackup: time.Now(),
		byID: map[string]*machine{}, byAddress: map[netip.Addr]*machine{},
	}
	for i := range size {
		s.add(i+1, i < managers)
	}
	return s
}

func (s *swarm) add(number int, manages bool) {
	m := &machine{
		swarm: s, private: sha256.Sum256(fmt.Append(nil, number)),
		state: node.Active, manages: manages, leader: "id1", version: "1.0",
		from: time.Now().Add(-time.Hour), to: time.Now().Add(100 * time.Hour),
	}
	key, err := ecdh.X25519().NewPrivateKey(m.private[:])
	if err != nil {
		s.t.Fatal(err)
	}
	address := netip.AddrFrom4([4]byte{192, 0, 2, byte(number)})
	m.peer = pathprobe.Peer{
		ID: fmt.Sprint("id", number), Name: fmt.Sprint("n", number), Address: address, To: address,
		Keys: []pathprobe.Key{pathprobe.Key(key.PublicKey().Bytes())},
	}
	m.engine = doctor.EngineStatus{Hostname: m.peer.Name, Version: "29.0"}
	m.prober = pathprobe.New(pathprobe.Config{
		Self:   func() (string, []pathprobe.Key) { return m.peer.ID, []pathprobe.Key{m.private} },
		Lookup: func(id string, _ pathprobe.Kind) (pathprobe.Peer, bool) { return s.byID[id].peer, true },
		Send:   s.deliver,
	})
	m.start()
	s.machines, s.byID[m.peer.ID], s.byAddress[address] = append(s.machines, m), m, m

	record := &swarmv1.Node{
		Id: m.peer.ID, Spec: &swarmv1.NodeSpec{},
		Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY, Addr: address.String()},
		Description: &swarmv1.NodeDescription{Hostname: m.peer.Name, Engine: &swarmv1.EngineDescription{
			Plugins: extension.Capabilities{Skep: true, EngineAPI: "read"}.Plugins(),
		}},
	}
	if manages {
		record.Role = swarmv1.NodeRole_MANAGER
	}
	s.create(record)
}

// start gives the machine a new Doctor.
func (m *machine) start() {
	m.Doctor = doctor.New(doctor.Config{
		Node: m, Tunnels: m, Version: m.version, Engine: m.examineEngine, Dial: m.swarm.dialManager,
		Findings:       func() []finding.Finding { return slices.Clone(m.posted) },
		Dirs:           func() []string { return m.dirs },
		Logger:         m.logger,
		SwarmModeIsOff: func(context.Context) bool { return m.swarmModeOff.Load() },
		HasRestic:      func() bool { return !m.lacksRestic },
	})
}

func (s *swarm) n(number int) *machine { return s.machines[number-1] }

func (s *swarm) all() []*machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machines
}

func (s *swarm) create(objects ...store.Object) {
	for _, o := range objects {
		if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return tx.Create(o) }); err != nil {
			s.t.Fatal(err)
		}
	}
}

// changeRecord changes what the managers have stored about the machine.
func (m *machine) changeRecord(change func(*swarmv1.Node)) {
	s := m.swarm
	record := store.Copy(s.store.View().Nodes.Get(m.peer.ID))
	change(record)
	if err := s.store.Update(s.t.Context(), func(tx *store.Tx) error { return tx.Update(record) }); err != nil {
		s.t.Fatal(err)
	}
}

// goDown makes the machine silent, and its node down.
func (m *machine) goDown() {
	m.frozen.Store(true)
	m.changeRecord(func(n *swarmv1.Node) { n.Status.State = swarmv1.NodeStatus_DOWN })
}

func (s *swarm) deliver(kind pathprobe.Kind, to netip.Addr, packet []byte) {
	s.packets.Add(1)
	if m := s.byAddress[to]; !m.frozen.Load() && !m.tunnelClosed.Load() {
		m.prober.Receive(kind, packet)
	}
}

func (s *swarm) dialManager(_ context.Context, _, address string) (net.Conn, error) {
	s.connections.Add(1)
	if s.byAddress[netip.MustParseAddrPort(address).Addr()].refuses {
		return nil, syscall.ECONNREFUSED
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func (m *machine) examineEngine(ctx context.Context) doctor.EngineStatus {
	if m.engineFrozen {
		<-ctx.Done()
		return doctor.EngineStatus{Err: ctx.Err(), Hostname: m.peer.Name}
	}
	m.swarm.mu.Lock()
	defer m.swarm.mu.Unlock()
	return m.engine
}

func (m *machine) Local() node.Local {
	local := node.Local{State: m.state, NodeID: m.peer.ID, Error: m.err}
	for _, other := range m.swarm.all() {
		if other.manages {
			address := netip.AddrPortFrom(other.peer.Address, 2377)
			local.Remotes = append(local.Remotes, &swarmv1.Peer{NodeId: other.peer.ID, Addr: address.String()})
		}
	}
	return local
}

func (m *machine) CertificateValidity() (from, to time.Time) { return m.from, m.to }
func (m *machine) LastBackup() time.Time                     { return m.swarm.lastBackup }
func (m *machine) Hostname(id string) string                 { return m.swarm.byID[id].peer.Name }

func (m *machine) Store() *store.Store {
	if !m.manages || m.state != node.Active {
		return nil
	}
	return m.swarm.store
}

func (m *machine) Members() map[string]*swarmv1.ManagerStatus {
	if m.Store() == nil {
		return nil
	}
	members := map[string]*swarmv1.ManagerStatus{}
	for _, p := range m.Local().Remotes {
		id := p.GetNodeId()
		members[id] = &swarmv1.ManagerStatus{Leader: id == m.leader, Reachability: swarmv1.RaftMemberStatus_REACHABLE}
		if slices.Contains(m.lost, id) {
			members[id].Reachability = swarmv1.RaftMemberStatus_UNREACHABLE
		}
	}
	return members
}

func (m *machine) ProbePaths(ctx context.Context, thorough bool) pathprobe.Survey {
	var others []pathprobe.Peer
	for _, other := range m.swarm.all() {
		if other != m {
			others = append(others, other.peer)
		}
	}
	var targets []pathprobe.Target
	for _, p := range pathprobe.Neighbours(m.peer.ID, others) {
		targets = append(targets, pathprobe.Target{Peer: p, Kind: pathprobe.VXLAN, Port: 4799, MTU: 1450})
	}
	return pathprobe.Survey{Paths: m.prober.Probe(ctx, targets, thorough), Sampled: len(others) > len(targets)}
}

func (m *machine) DialEngine(_ context.Context, id string) (net.Conn, error) {
	m.swarm.requests.Add(1)
	client, server := net.Pipe()
	var serving sync.WaitGroup
	serving.Go(func() { m.swarm.byID[id].serve(server) })
	m.swarm.t.Cleanup(serving.Wait)
	return client, nil
}

// serve answers the request of a manager.
func (m *machine) serve(conn net.Conn) {
	defer conn.Close()
	r, err := http.ReadRequest(bufio.NewReader(conn))
	switch {
	case err != nil || r.URL.Path != doctor.FactsPath:
		m.swarm.t.Errorf("request %v: %v", r, err)
	case m.frozen.Load():
		_, _ = conn.Read(make([]byte, 1)) // until the manager gives up
	case m.rawAnswer != "":
		fmt.Fprint(conn, m.rawAnswer)
	default:
		fmt.Fprint(conn, answerWith(m.NodeFacts(context.Background(), r.FormValue("quick") == "true")))
	}
}

const statusOK = "HTTP/1.1 200 OK\r\n\r\n"

func answerWith(facts doctor.NodeFacts) string {
	body, _ := json.Marshal(facts) // has only plain values
	return statusOK + string(body)
}

// examine runs the doctor on n1.
func (s *swarm) examine() doctorreport.Report { return s.n(1).Examine(s.t.Context()) }

// want checks a list of findings. Each wanted one has the form "check node: part of its cause".
func want(t *testing.T, list string, got []finding.Finding, wanted ...string) {
	t.Helper()
	matches := func(f finding.Finding, text string) bool {
		subject, cause, _ := strings.Cut(text, ": ")
		return subject == strings.TrimSpace(string(f.Check)+" "+f.Node) && strings.Contains(f.Cause, cause)
	}
	if !slices.EqualFunc(got, wanted, matches) {
		t.Errorf("%s:\n got %+v\nwant %q", list, got, wanted)
	}
	for _, f := range got {
		if !strings.HasSuffix(f.Cause, ".") || !strings.HasSuffix(f.Remedy, ".") || strings.HasSuffix(f.Cause, "..") {
			t.Errorf("the cause or the remedy is not a sentence: %+v", f)
		}
	}
}
