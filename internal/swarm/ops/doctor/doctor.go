package doctor

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
)

// Config configures a Doctor.
type Config struct {
	Node    Node
	Version string
	Volumes localvolume.Settings
	// Scheduler makes the forecasts, and need not run. Without it, they know only the store.
	Scheduler *scheduler.Scheduler
	// Engines measures older copies. It may be nil.
	Engines localvolume.Engines
	// SharedFlags has the flags that must be the same on all managers, by name.
	SharedFlags map[string]string
	// Engine examines the node's engine until ctx is done.
	Engine func(ctx context.Context) EngineStatus
	// SwarmModeIsOff saves calls of Engine in the background. False means on or unknown. It may be nil.
	SwarmModeIsOff func(context.Context) bool
	// HasRestic reports whether restic is installed. It may be nil.
	HasRestic func() bool
	// Tunnels is nil if the node has no overlay networks.
	Tunnels Tunnels
	// Dial connects to the ports of managers.
	Dial pathprobe.DialFunc
	// Findings returns the problems that the node's components have posted. The caller may modify them.
	Findings func() []finding.Finding
	// Notes is like Findings for problems that may be over. It may be nil.
	Notes func() []finding.Finding
	// SwarmFindings returns the problems that a manager sees in the containers of all nodes. It may be nil.
	SwarmFindings func() []finding.Finding
	// Dirs returns the directories on the disks that the node needs, the state directory first.
	Dirs   func() []string
	Logger *slog.Logger // nil discards
}

// Node is the node that a Doctor runs on. node.Node implements it.
type Node interface {
	Local() node.Local
	CertificateValidity() (from, to time.Time)
	Members() map[string]*swarmv1.ManagerStatus
	Store() *store.Store
	LastBackup() time.Time
	DialEngine(ctx context.Context, nodeID string) (net.Conn, error)
}

// Tunnels are those of the node's overlay networks. network.DataPlane implements it.
type Tunnels interface {
	ProbePaths(ctx context.Context, thorough bool) pathprobe.Survey
	Hostname(nodeID string) string
}

// EngineStatus is what an engine says about itself.
type EngineStatus struct {
	Err      error  // why it does not answer
	Hostname string // the last known one
	Version  string // empty if it has not described itself in time
	InSwarm  bool
	Managers []string // node IDs, of its own swarm mode
}

// Doctor examines its node and the swarm. It is safe for concurrent use.
type Doctor struct {
	cfg     Config
	started time.Time
	surveys singleflight.Group // concurrent examinations share their probes

	lastEngine   *EngineFacts                      // nil until the engine has answered; only Run uses it
	engine       atomic.Pointer[EngineStatus]      // the last result of Run
	swarmModeOff atomic.Bool                       // a ping of Run has shown that, so engine is empty
	faults       atomic.Pointer[[]finding.Finding] // of the last report of Watch

	mu      sync.Mutex // guards watched and gaps
	watched []watchedPath
	gaps    pathprobe.Survey // the last survey without its paths
}

// localTimeout limits the examination of one node.
const localTimeout = pathprobe.Timeout + 700*time.Millisecond

// New returns a Doctor.
func New(cfg Config) *Doctor {
	if cfg.Scheduler == nil {
		cfg.Scheduler = scheduler.New(scheduler.Config{Managers: cfg.Node.Members, Volumes: cfg.Volumes})
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Doctor{cfg: cfg, started: time.Now(), gaps: pathprobe.Survey{Error: "the first probes have not ended"}}
}

// Examine examines the swarm if this node runs a manager, and otherwise this node. It needs no leader.
func (d *Doctor) Examine(ctx context.Context) doctorreport.Report { return d.examine(ctx, false) }

// GlanceTime is how long Glance waits for the nodes.
const GlanceTime = 600 * time.Millisecond

// Glance is a quick examination of the swarm. It sends no probes, and relies on those of Run. isManager is false if this node
// runs no manager.
func (d *Doctor) Glance(ctx context.Context) (_ Facts, _ doctorreport.Report, isManager bool) {
	s := d.cfg.Node.Store()
	if s == nil {
		return Facts{}, doctorreport.Report{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, GlanceTime)
	defer cancel()
	facts := d.swarmFacts(ctx, s, true)
	report := Diagnose(facts)
	finding.KeepStarts(report.Findings, d.Faults(), time.Now())
	return facts, report, true
}

func (d *Doctor) examine(ctx context.Context, quick bool) (r doctorreport.Report) {
	if s := d.cfg.Node.Store(); s != nil {
		r = Diagnose(d.swarmFacts(ctx, s, quick))
	} else {
		f := d.ownFacts(ctx, quick)
		r = Diagnose(Facts{Now: f.Ended, Nodes: []Member{{ID: f.ID, Hostname: f.Hostname, Facts: &f}}})
	}
	finding.KeepStarts(r.Findings, d.Faults(), time.Now())
	return r
}

// NodeFacts returns this node's facts, cut to the limits that managers accept. With quick, it sends no probe
// and no request to the engine, and relies on those of Run.
func (d *Doctor) NodeFacts(ctx context.Context, quick bool) NodeFacts {
	f := d.ownFacts(ctx, quick)
	f.limitLists()
	return f
}

// ownFacts examines this node.
func (d *Doctor) ownFacts(ctx context.Context, quick bool) NodeFacts {
	f := NodeFacts{Version: d.cfg.Version, SharedFlags: d.cfg.SharedFlags, Started: d.started, Began: time.Now()}
	var engine EngineStatus
	if quick {
		engine = *cmp.Or(d.engine.Load(), &EngineStatus{})
		f.Survey = d.lastSurvey()
	} else {
		engine, f.Survey = d.probe(ctx)
	}

	local := d.cfg.Node.Local()
	f.ID, f.State, f.Error = local.NodeID, local.State, local.Error
	if f.Hostname = engine.Hostname; f.Hostname == "" {
		f.Hostname, _ = os.Hostname() // a report without a name is still of use
	}
	f.Engine = engineFacts(engine, local)
	f.Engine.SwarmModeOff = quick && d.swarmModeOff.Load()
	f.CertificateFrom, f.CertificateTo = d.cfg.Node.CertificateValidity()
	f.Raft = raftFacts(d.cfg.Node.Members())
	f.LacksRestic = d.cfg.HasRestic != nil && !d.cfg.HasRestic()
	f.Disks = measureDisks(d.cfg.Dirs())
	f.Findings = append(d.cfg.Findings(), d.PlainEngines()...)
	if d.cfg.Notes != nil {
		f.Notes = d.cfg.Notes()
	}
	f.cleanTexts() // they contain names that other nodes have chosen
	f.Ended = time.Now()
	return f
}

// probe examines the engine and the paths thoroughly.
func (d *Doctor) probe(ctx context.Context) (_ EngineStatus, found pathprobe.Survey) {
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	surveyed := d.surveys.DoChan("", func() (any, error) {
		survey := d.survey(context.WithoutCancel(ctx), true) // ends after pathprobe.Timeout
		d.remember(survey, false)
		return survey, nil
	})
	engine := d.cfg.Engine(ctx)
	select {
	case result := <-surveyed:
		found = result.Val.(pathprobe.Survey)
	case <-ctx.Done():
		select {
		case result := <-surveyed:
			found = result.Val.(pathprobe.Survey)
		default:
			found.Error = "the probes did not end in time"
		}
	}
	found.Paths = slices.Clone(found.Paths) // shared with concurrent examinations
	return engine, found
}

func engineFacts(e EngineStatus, local node.Local) EngineFacts {
	f := EngineFacts{Version: e.Version, InSwarm: e.InSwarm}
	if e.Err != nil {
		f.Error = e.Err.Error()
	}
	f.SameSwarm = e.InSwarm && slices.ContainsFunc(local.Remotes, func(p *swarmv1.Peer) bool {
		return slices.Contains(e.Managers, p.GetNodeId())
	})
	return f
}

func raftFacts(members map[string]*swarmv1.ManagerStatus) *RaftFacts {
	if members == nil {
		return nil
	}
	f := &RaftFacts{}
	for id, m := range members {
		if m.GetLeader() {
			f.Leader = id
		}
		if m.GetReachability() != swarmv1.RaftMemberStatus_REACHABLE {
			f.Unreachable = append(f.Unreachable, id)
		}
	}
	return f
}

// survey probes the tunnels to other nodes and the port of each other manager.
func (d *Doctor) survey(ctx context.Context, thorough bool) pathprobe.Survey {
	local := d.cfg.Node.Local()
	if local.State == node.Inactive {
		return pathprobe.Survey{}
	}
	var managers []*swarmv1.Peer
	for _, p := range local.Remotes {
		if p.GetNodeId() != local.NodeID && p.GetNodeId() != "" {
			managers = append(managers, p)
		}
	}
	control := make([]pathprobe.Path, len(managers))
	var probing panics.WaitGroup
	for i, p := range managers {
		probing.Go(func() {
			control[i] = pathprobe.ProbeManager(ctx, d.cfg.Dial, p.GetNodeId(), p.GetAddr())
			if d.cfg.Tunnels != nil {
				control[i].Peer = d.cfg.Tunnels.Hostname(p.GetNodeId())
			}
		})
	}
	survey := pathprobe.Survey{Error: "the node has no overlay networks"}
	if d.cfg.Tunnels != nil {
		survey = d.cfg.Tunnels.ProbePaths(ctx, thorough)
	}
	probing.Wait()
	survey.Paths = append(control, survey.Paths...)
	return survey
}
