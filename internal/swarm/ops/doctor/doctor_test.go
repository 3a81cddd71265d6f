package doctor_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

const day = 24 * time.Hour

// scenario is a fault in a swarm of three managers and two workers, and the report that n1 gives.
type scenario struct {
	name                     string
	cause                    func(*swarm)
	faults, notes, unchecked []string // see want
}

func runScenarios(t *testing.T, scenarios []scenario) {
	for _, c := range scenarios {
		t.Run(c.name, func(t *testing.T) {
			inSwarm(t, 5, 3, func(s *swarm) {
				c.cause(s)
				began := time.Now()
				report := s.examine()
				if took := time.Since(began); took > 4500*time.Millisecond {
					t.Errorf("took %s", took)
				}
				want(t, "faults", report.Findings, c.faults...)
				keys := map[string]bool{}
				for _, f := range report.Findings {
					if keys[f.Key()] || f.Since.IsZero() {
						t.Errorf("a fault lacks a key of its own, or a start: %+v", f)
					}
					keys[f.Key()] = true
					if f.ScopeOrDefault() == (finding.Scope{}) {
						t.Errorf("a fault has no scope, so it could never end: %+v", f)
					}
				}
				want(t, "notes", report.Notes, c.notes...)
				want(t, "unchecked", report.Unchecked, c.unchecked...)
			})
		})
	}
}

func TestExamine_findsNothingInAHealthySwarm(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		began := time.Now()
		report := s.examine()
		if took := time.Since(began); took > time.Second {
			t.Errorf("took %s", took)
		}
		want(t, "faults", report.Findings)
		want(t, "notes", report.Notes)
		want(t, "unchecked", report.Unchecked)
		if len(report.Nodes) != 5 || !report.Swarm {
			t.Fatalf("got %+v", report)
		}
		for i, wanted := range map[int]doctorreport.NodeSummary{
			0: {ID: "id1", Hostname: "n1", Role: "manager", Examined: true, Skep: "1.0", Engine: "29.0", Paths: 4 + 2},
			4: {ID: "id5", Hostname: "n5", Role: "worker", Examined: true, Skep: "1.0", Engine: "29.0", Paths: 4 + 3},
		} {
			if report.Nodes[i] != wanted {
				t.Errorf("got %+v, want %+v", report.Nodes[i], wanted)
			}
		}
	})
}

func TestExamine_checksTheQuorum(t *testing.T) {
	runScenarios(t, []scenario{
		{name: "no leader", cause: func(s *swarm) { s.n(1).leader, s.n(2).leader, s.n(3).leader = "", "", "" },
			faults: []string{"quorum: needs 2 of its 3 managers"}},
		{name: "the leader misses one", cause: func(s *swarm) { s.n(1).lost = []string{"id3"} },
			faults: []string{"quorum n3: The leader does not reach"}},
		{name: "only a follower misses one", cause: func(s *swarm) { s.n(2).lost = []string{"id3"} }},
		{name: "one has no leader", cause: func(s *swarm) { s.n(2).leader = "" },
			faults: []string{"quorum n2: hears of no leader"}},
		{name: "one is locked", cause: func(s *swarm) { s.n(3).state = node.Locked },
			faults: []string{"quorum n3: does not run", "node n3: is locked"}},
		{name: "a worker claims to lead", cause: func(s *swarm) {
			s.n(1).leader, s.n(2).leader, s.n(3).leader = "", "", ""
			s.n(4).lie(func(f *doctor.NodeFacts) { f.Raft = &doctor.RaftFacts{Leader: "id4"} })
		}, faults: []string{"quorum: needs 2 of its 3 managers"}},
	})
	inSwarm(t, 2, 2, func(s *swarm) { want(t, "notes", s.examine().Notes, "quorum: With two managers") })
}

func TestExamine_checksThatNodesAnswer(t *testing.T) {
	describe := func(m *machine, plugins ...*swarmv1.PluginDescription) {
		m.changeRecord(func(n *swarmv1.Node) { n.Description.Engine.Plugins = plugins })
	}
	runScenarios(t, []scenario{
		{name: "down", cause: func(s *swarm) { s.n(5).goDown() }, faults: []string{"node n5: at 192.0.2.5 is down"}},
		{name: "drained and down", cause: func(s *swarm) {
			s.n(5).goDown()
			s.n(5).changeRecord(func(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_DRAIN })
		}, notes: []string{"node n5: drained and down"}},
		{name: "frozen", cause: func(s *swarm) { s.n(5).frozen.Store(true) }, faults: []string{
			"path n1: to n5", "path n2: to n5", "path n3: to n5", "path n4: to n5",
			"node n5: does not answer the manager n1",
		}},
		{name: "pending", cause: func(s *swarm) { s.n(4).state = node.Pending },
			faults: []string{"node n4: no leader has accepted it"}},
		{name: "failed", cause: func(s *swarm) { s.n(4).state, s.n(4).err = node.Failed, "It was removed." },
			faults: []string{"node n4: has failed: It was removed"}},
		{name: "without skep", cause: func(s *swarm) {
			describe(s.n(4), &swarmv1.PluginDescription{Type: "Volume", Name: "local"})
		}, unchecked: []string{"engine n4: has joined without skep"}},
		{name: "closed to managers", cause: func(s *swarm) {
			full := extension.DiskNearlyFull.Plugin()
			describe(s.n(4), append(extension.Capabilities{Skep: true, EngineAPI: "none"}.Plugins(), full)...)
		}, faults: []string{"disk n4: nearly full"}, unchecked: []string{"node n4: --engine-api none"}},
	})
}

func TestExamine_tellsANodeFromTheOneThatItHasReplaced(t *testing.T) {
	inSwarm(t, 5, 3, func(s *swarm) {
		s.n(1).lost = []string{"id2"}
		s.n(5).goDown()
		s.n(5).changeRecord(func(n *swarmv1.Node) { n.Description.Hostname = "n4" })
		for _, n := range s.examine().Nodes {
			if n.Faulty != (n.ID == "id2" || n.ID == "id5") {
				t.Errorf("got %+v", n)
			}
		}
	})
}

func TestExamine_showsMistakenLabelsAndLoggedErrors(t *testing.T) {
	runScenarios(t, []scenario{
		{name: "a misspelled label", notes: []string{"label: skep.drian"}, cause: func(s *swarm) {
			a := &swarmv1.Annotations{Name: "web", Labels: map[string]string{"skep.drian": "5"}}
			s.create(&swarmv1.Service{Id: "web", Spec: &swarmv1.ServiceSpec{Annotations: a}})
		}},
		{name: "an error in a worker's log", notes: []string{"log n4: It has failed."}, cause: func(s *swarm) {
			s.n(4).lie(func(f *doctor.NodeFacts) {
				f.Notes = []finding.Finding{{Check: finding.Log, Node: "n1", Cause: "It\x1bhas failed.", Remedy: "Look."}}
			})
		}},
	})
}

func TestExamine_checksPaths(t *testing.T) {
	runScenarios(t, []scenario{
		{name: "a manager refuses", cause: func(s *swarm) { s.n(2).refuses = true }, faults: []string{
			"path n1: n2 refuses connections from n1 at 192.0.2.2, port 2377/tcp",
			"path n3: n2 refuses", "path n4: n2 refuses", "path n5: n2 refuses",
		}},
	})
	inSwarm(t, 2, 1, func(s *swarm) {
		s.n(2).tunnelClosed.Store(true)
		want(t, "faults", s.examine().Findings,
			"path n1: do not reach n2 at 192.0.2.2, port 4799/udp. The other direction works", "path n2: get no answer")
	})
}

func TestExamine_checksCertificates(t *testing.T) {
	valid := func(from, to time.Duration) func(*swarm) {
		return func(s *swarm) { s.n(4).from, s.n(4).to = time.Now().Add(from), time.Now().Add(to) }
	}
	rootValid := func(left time.Duration) func(*swarm) {
		return func(s *swarm) {
			key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
			root := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now().Add(left)}
			der, err := x509.CreateCertificate(strings.NewReader(strings.Repeat("1", 99)), root, root, key.Public(), key)
			if err != nil {
				s.t.Fatal(err)
			}
			encoded := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
			s.create(&swarmv1.Cluster{Id: "c", RootCa: &swarmv1.RootCA{CaCert: encoded}})
		}
	}
	runScenarios(t, []scenario{
		{name: "due for renewal", cause: valid(-80*day, 20*day)},
		{name: "not renewed", cause: valid(-90*day, 10*day), faults: []string{"certificate n4: was not renewed"}},
		{name: "expired", cause: valid(-90*day, -day), faults: []string{"certificate n4: expired at 1999-12-31"}},
		{name: "not valid yet", cause: valid(day, 90*day), faults: []string{"certificate n4: not valid before"}},
		{name: "a lasting root", cause: rootValid(31 * day)},
		{name: "an ending root", cause: rootValid(29 * day), faults: []string{"certificate: only until 2000-01-30"}},
	})
}

func TestExamine_checksEngines(t *testing.T) {
	joins := func(manager string) func(*swarm) {
		return func(s *swarm) { s.n(4).engine.InSwarm, s.n(4).engine.Managers = true, []string{manager} }
	}
	runScenarios(t, []scenario{
		{name: "stopped", cause: func(s *swarm) { s.n(4).engine.Err = errors.New("no socket") },
			faults: []string{"engine n4: does not answer: no socket"}},
		{name: "frozen", cause: func(s *swarm) { s.n(1).engineFrozen, s.n(4).engineFrozen = true, true },
			faults: []string{"engine n1: does not answer", "engine n4: does not answer"}},
		{name: "slow", cause: func(s *swarm) { s.n(4).engine.Version = "" }, unchecked: []string{"engine n4: in time"}},
		{name: "in another swarm", cause: joins("other"), faults: []string{"engine n4: in another swarm"}},
		{name: "in this swarm", cause: joins("id2"), notes: []string{"engine n4: counts twice"}},
	})
}

func TestExamine_onOtherNodesExaminesOnlyThese(t *testing.T) {
	for fault, cause := range map[string]func(*machine){
		"node n2: is locked":                       func(m *machine) { m.state = node.Locked },
		"node n2: is in no swarm":                  func(m *machine) { m.state = node.Inactive },
		"engine n2: without the skep that runs":    func(m *machine) { m.state, m.engine.InSwarm = node.Inactive, true },
		"path n2: The manager n1 refuses":          func(m *machine) { m.swarm.n(1).refuses = true },
		"path n2: to n1 at 192.0.2.1, port 4799/u": func(m *machine) { m.swarm.n(1).frozen.Store(true) },
	} {
		inSwarm(t, 2, 1, func(s *swarm) {
			cause(s.n(2))
			report := s.n(2).Examine(s.t.Context())
			want(t, "faults", report.Findings, fault)
			want(t, "unchecked", report.Unchecked[len(report.Unchecked)-1:], "quorum: Other nodes")
			if report.Swarm || len(report.Nodes) != 1 || s.requests.Load() > 0 {
				t.Errorf("%d requests for %+v", s.requests.Load(), report)
			}
		})
	}
}

func TestExamine_checksVersionsAndBackups(t *testing.T) {
	backup := func(age time.Duration) func(*swarm) { return func(s *swarm) { s.lastBackup = time.Now().Add(-age) } }
	runScenarios(t, []scenario{
		{name: "a newer skep", cause: func(s *swarm) {
			s.n(2).version = "1.1"
			s.n(2).start()
		}, notes: []string{"version: 1.0 on 4 nodes; 1.1 on n2"}},
		{name: "a recent backup", cause: backup(6 * day)},
		{name: "an old backup", cause: backup(8 * day), faults: []string{"backup: 8 days old"}},
		{name: "no backup", cause: func(s *swarm) { s.lastBackup = time.Time{} }, notes: []string{"backup: No backup"}},
	})
}

// addWeb stores a service with one replica, and a task for each status. The last task is the wanted one.
func (s *swarm) addWeb(update swarmv1.UpdateStatus_UpdateState, statuses ...*swarmv1.TaskStatus) {
	s.create(&swarmv1.Service{Id: "s", UpdateStatus: &swarmv1.UpdateStatus{State: update}, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "web"},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
	}})
	for i, status := range statuses {
		task := &swarmv1.Task{
			Id: fmt.Sprint("t", i), ServiceId: "s", Slot: 1, NodeId: "id5", DesiredState: swarmv1.TaskState_SHUTDOWN,
			Status: &swarmv1.TaskStatus{State: status.GetState(), Err: status.GetErr(), Timestamp: timestamppb.Now()},
		}
		if i == len(statuses)-1 {
			task.DesiredState = swarmv1.TaskState_RUNNING
		}
		s.create(task)
	}
}

func TestExamine_checksReplicas(t *testing.T) {
	running := &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
	starting := &swarmv1.TaskStatus{State: swarmv1.TaskState_STARTING}
	failed := &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED, Err: "task: non-zero exit (1)"}
	unplaced := &swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: "no suitable node"}
	lacksData := &swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: "waits for the volume db on n5"}
	web := func(statuses ...*swarmv1.TaskStatus) func(*swarm) {
		return func(s *swarm) { s.addWeb(swarmv1.UpdateStatus_UNKNOWN, statuses...) }
	}
	runScenarios(t, []scenario{
		{name: "running", cause: web(failed, running)},
		{name: "starting", cause: web(starting), notes: []string{"replicas: have not started yet"}},
		{name: "restarting", cause: web(failed, starting), faults: []string{"replicas: The program ended with an error"}},
		{name: "starting for too long", cause: func(s *swarm) {
			web(starting)(s)
			time.Sleep(10 * time.Minute)
		}, faults: []string{"replicas: Service web runs 0 of 1 tasks."}},
		{name: "failing", cause: web(failed, failed, failed, starting), faults: []string{"replicas: keeps failing"}},
		{name: "without a node", cause: web(unplaced), faults: []string{"replicas: pending: no suitable node"}},
		{name: "an update without a node", cause: func(s *swarm) {
			web(running)(s)
			s.create(&swarmv1.Task{Id: "next", ServiceId: "s", Slot: 1, DesiredState: swarmv1.TaskState_READY, Status: unplaced})
		}, faults: []string{"replicas: runs 1 of 1 tasks. A new task is pending"}},
		{name: "without its volume", cause: web(lacksData), faults: []string{"replicas: waits for the volume db"}},
		{name: "on a node that is down", cause: func(s *swarm) {
			web(running)(s)
			s.n(5).goDown()
		}, faults: []string{"node n5: no heartbeats. Service web runs 0 of 1"}},
		{name: "paused", cause: func(s *swarm) { s.addWeb(swarmv1.UpdateStatus_PAUSED, running) },
			faults: []string{"replicas: is paused"}},
	})
}

func TestExamine_showsEachPostedProblemOnce(t *testing.T) {
	posted := func(check finding.Check, about, cause string) []finding.Finding {
		return []finding.Finding{{Check: check, Node: about, Cause: cause, Remedy: "Mend it."}}
	}
	onManagers := func(s *swarm, found []finding.Finding) {
		s.n(1).posted, s.n(2).posted, s.n(3).posted = found, found, found
	}
	expire := func(m *machine) {
		m.to, m.posted = time.Now(), posted(finding.Certificate, "", "This node's certificate expired.")
		m.state, m.err = node.Pending, "Swarm certificates have expired."
	}
	runScenarios(t, []scenario{
		{name: "the same problem on two nodes", cause: func(s *swarm) {
			s.n(1).posted = posted(finding.Network, "", "Subnets overlap.")
			s.n(4).posted = s.n(1).posted
		}, faults: []string{"network n1: overlap", "network n4: overlap"}},
		{name: "two problems of one kind", cause: func(s *swarm) {
			s.n(4).posted = append(posted(finding.Container, "", "Lost a."), posted(finding.Container, "", "Lost b.")...)
		}, faults: []string{"container n4: Lost a", "container n4: Lost b"}},
		{name: "a clone that all managers know", cause: func(s *swarm) {
			onManagers(s, posted(finding.Identity, "n4", "There is a clone of n4."))
		}, faults: []string{"identity n4: clone"}},
		{name: "an expired certificate", cause: func(s *swarm) { expire(s.n(4)) },
			faults: []string{"certificate n4: This node's certificate expired"}},
		{name: "an expired certificate that the managers know, too", cause: func(s *swarm) {
			expire(s.n(4))
			onManagers(s, posted(finding.Certificate, "n4", "That of n4 expired."))
		}, faults: []string{"certificate n4: That of n4"}},
		{name: "a manager with a damaged log", cause: func(s *swarm) {
			s.n(3).state, s.n(3).err = node.Failed, "The log is damaged."
			s.n(3).posted = posted(finding.RaftLog, "", s.n(3).err)
		}, faults: []string{"quorum n3: does not run", "raft-log n3: damaged"}},
		{name: "a failure beside another problem", cause: func(s *swarm) {
			s.n(4).state, s.n(4).err = node.Failed, "it was removed"
			s.n(4).posted = posted(finding.Firewall, "", "Rules are missing.")
		}, faults: []string{"node n4: removed", "firewall n4: missing"}},
	})
	inSwarm(t, 2, 1, func(s *swarm) {
		clone := s.n(2)
		clone.state, clone.err, clone.posted = node.Failed, "refused", posted(finding.Identity, "", "This is a clone.")
		want(t, "on the clone", clone.Examine(s.t.Context()).Findings, "identity n2: clone")
	})
}

// lie makes the machine answer with its present facts, after a change.
func (m *machine) lie(change func(*doctor.NodeFacts)) {
	facts := m.NodeFacts(m.swarm.t.Context(), false)
	facts.Began = time.Now()
	change(&facts)
	m.rawAnswer = answerWith(facts)
}

func TestExamine_doesNotTrustAnswers(t *testing.T) {
	invalid := func(name, answer string) scenario {
		return scenario{
			name: name, cause: func(s *swarm) { s.n(4).rawAnswer = answer }, faults: []string{"node n4: invalid report"},
		}
	}
	claim := finding.Finding{Check: finding.Disk, Node: "n2", Cause: "Full\x1b[2J\nindeed.", Remedy: "Remove n2."}
	runScenarios(t, []scenario{
		invalid("no JSON", statusOK+"<html>"),
		invalid("cut off", statusOK+`{"ID":"id4",`),
		invalid("of the wrong type", statusOK+`{"ID":"id4","Disks":7}`),
		invalid("empty", statusOK+`{}`),
		invalid("null", statusOK+`null`),
		invalid("of another node", statusOK+`{"ID":"id5","State":"active"}`),
		invalid("an error", "HTTP/1.1 500 Oops\r\n\r\n"+`{"ID":"id4"}`),
		invalid("too large", statusOK+`{"ID":"id4","Version":"`+strings.Repeat("x", 256<<10)+`"}`),
		{name: "a header that is too large", cause: func(s *swarm) {
			s.n(4).rawAnswer = "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 1<<20)
		}, faults: []string{"node n4: does not answer"}},
		{name: "about another node", cause: func(s *swarm) {
			s.n(4).lie(func(f *doctor.NodeFacts) { f.Hostname, f.Findings = "n2", []finding.Finding{claim} })
		}, faults: []string{"disk n4: Full [2J indeed."}},
		{name: "with control characters, of the examiner", cause: func(s *swarm) {
			s.n(1).posted = []finding.Finding{claim}
		}, faults: []string{"disk n2: Full [2J indeed."}},
	})
}

func TestExamine_limitsWhatANodeReports(t *testing.T) {
	many := func(n, size int) (all []finding.Finding) {
		for i := range n {
			all = append(all, finding.Finding{Check: finding.Container, Cause: fmt.Sprint(i, strings.Repeat("ä", size))})
		}
		return all
	}
	inSwarm(t, 2, 1, func(s *swarm) {
		s.n(2).lie(func(f *doctor.NodeFacts) {
			f.Findings = many(100, 600)
			f.Disks = slices.Repeat([]doctor.Disk{{Used: 100}}, 100)
			f.Survey.Paths = slices.Repeat([]pathprobe.Path{{Kind: pathprobe.Control}}, 100)
		})
		found := s.examine().Findings
		if len(found) > 3*64 || len(found[0].Cause) != 1023 {
			t.Errorf("got %d findings, the first of %d bytes", len(found), len(found[0].Cause))
		}
	})
	// An honest node stays within the manager's limit, and shows everything itself.
	inSwarm(t, 2, 1, func(s *swarm) {
		s.n(2).posted = many(2000, 100)
		if found := s.examine().Findings; len(found) != 64 || !strings.Contains(found[63].Cause, "more findings") {
			t.Errorf("got %d findings on the manager, the first %+v", len(found), found[0])
		}
		if found := s.n(2).Examine(s.t.Context()).Findings; len(found) != 2000 {
			t.Errorf("got %d findings on the node", len(found))
		}
	})
}

func TestExamine_doesTheSameWorkForEachNodeOfAnySwarm(t *testing.T) {
	const managers = 3
	for _, size := range []int{10, 20, 40} {
		inSwarm(t, size, managers, func(s *swarm) {
			began := time.Now()
			report := s.examine()
			want(t, "faults", report.Findings)
			want(t, "unchecked", report.Unchecked, "path: only 8 others")
			// A path gets 50 small and 10 large probes, and as many answers.
			wanted := [3]int{size - 1, (size - 1) * managers, size * pathprobe.MaxPeers * 120}
			got := [3]int{int(s.requests.Load()), int(s.connections.Load()), int(s.packets.Load())}
			if took := time.Since(began); got != wanted || took > time.Second {
				t.Errorf("%d nodes: %v requests, connections and packets in %s, want %v", size, got, took, wanted)
			}
		})
	}
}

func TestExamine_waitsForAllSilentNodesAtOnce(t *testing.T) {
	inSwarm(t, 40, 1, func(s *swarm) {
		for _, m := range s.machines[1:] {
			m.goDown()
		}
		began := time.Now()
		if found := s.examine().Findings; len(found) != 39 || time.Since(began) > 4500*time.Millisecond {
			t.Errorf("got %d findings after %s", len(found), time.Since(began))
		}
	})
}

func TestExamine_findsServicesThatHaveUsedUpTheirRestartsWithoutFailing(t *testing.T) {
	replicated := &swarmv1.ServiceSpec{
		Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
	}
	global := &swarmv1.ServiceSpec{Mode: &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}}
	job := &swarmv1.ServiceSpec{Mode: &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}}
	exited := func(like *swarmv1.ServiceSpec, condition swarmv1.RestartPolicy_RestartCondition) func(*swarm) {
		return func(s *swarm) {
			s.create(&swarmv1.Service{Id: "s", Spec: &swarmv1.ServiceSpec{
				Annotations: &swarmv1.Annotations{Name: "web"}, Mode: like.GetMode(),
				Task: &swarmv1.TaskSpec{Restart: &swarmv1.RestartPolicy{Condition: condition, MaxAttempts: 2}},
			}})
			s.create(&swarmv1.Task{
				Id: "t", ServiceId: "s", Slot: like.GetReplicated().GetReplicas(), NodeId: "id5",
				DesiredState: swarmv1.TaskState_SHUTDOWN,
				Status:       &swarmv1.TaskStatus{State: swarmv1.TaskState_COMPLETE},
			})
		}
	}
	faults := []string{"replicas: runs 0 of 1 tasks. Exited with 0 and not restarted: 1."}
	runScenarios(t, []scenario{
		{name: "replicated", cause: exited(replicated, swarmv1.RestartPolicy_ANY), faults: faults},
		{name: "global", cause: exited(global, swarmv1.RestartPolicy_ANY), faults: faults},
		{name: "restarted only after failures", cause: exited(replicated, swarmv1.RestartPolicy_ON_FAILURE),
			notes: []string{"replicas: has exited with 0"}},
		{name: "a job", cause: exited(job, swarmv1.RestartPolicy_ANY)},
	})
}

func TestExamine_namesAStackThatOverlapsAGrant(t *testing.T) {
	inSwarm(t, 1, 1, func(s *swarm) {
		web := &swarmv1.Annotations{Name: "web", Labels: map[string]string{swarmv1.LabelStack: "shop_eu"}}
		s.create(&swarmv1.Service{Id: "s", Spec: &swarmv1.ServiceSpec{Annotations: web}}, &swarmv1.Resource{
			Id: "r", Kind: "skep.users", Annotations: &swarmv1.Annotations{Name: users.ResourceName},
			Payload: &anypb.Any{Value: []byte(`{"Users": [{"Name": "ci", "Stacks": ["shop"]}]}`)},
		})
		want(t, "faults", s.examine().Findings, "access: shop_eu overlaps the stack shop of the user ci")
	})
}
