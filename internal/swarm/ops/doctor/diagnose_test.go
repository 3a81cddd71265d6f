package doctor_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// diagnose returns the report about the only manager n1 after a change of its healthy facts.
func diagnose(change func(*doctor.Member)) doctorreport.Report {
	now := time.Unix(1e9, 0)
	m := doctor.Member{ID: "id1", Hostname: "n1", Manager: true, Asked: now, Received: now, Facts: &doctor.NodeFacts{
		State: node.Active, Began: now, Ended: now,
		Raft: &doctor.RaftFacts{Leader: "id1"}, Engine: doctor.EngineFacts{Version: "29.0"},
	}}
	change(&m)
	swarm := &doctor.SwarmFacts{Examiner: "n0", LastBackup: now}
	return doctor.Diagnose(doctor.Facts{Now: now, Nodes: []doctor.Member{m}, Swarm: swarm})
}

func TestDiagnose_tellsWrongClocksFromDelays(t *testing.T) {
	for _, c := range []struct {
		offset, delay time.Duration // the delay is that of the request, and that of the answer
		faults        []string
	}{
		{offset: 5 * time.Second},
		{offset: -5 * time.Second},
		{delay: time.Minute},
		{offset: 6 * time.Second, faults: []string{"clock n1: is 6s ahead of that of n0"}},
		{offset: -time.Hour, delay: time.Second, faults: []string{"clock n1: is 59m59s behind that of n0"}},
	} {
		report := diagnose(func(m *doctor.Member) {
			m.Facts.Began = m.Asked.Add(c.delay + c.offset)
			m.Facts.Ended = m.Facts.Began.Add(3 * time.Second)
			m.Received = m.Asked.Add(2*c.delay + 3*time.Second)
		})
		want(t, c.offset.String(), report.Findings, c.faults...)
	}
}

func TestDiagnose_knowsThePortConflictsOfANodeThatIsNotExamined(t *testing.T) {
	report := diagnose(func(m *doctor.Member) {
		m.Facts, m.Outcome = nil, doctor.Closed
		m.PortConflicts = []extension.PortConflict{{Protocol: "tcp", Number: 22, Outcome: extension.PortOfProgram}}
	})
	want(t, "after that of the quorum", report.Findings[1:], "port n1: port 22/tcp is in use on n1")
}

func TestDiagnose_checksDisks(t *testing.T) {
	const gib = 1 << 30
	for name, c := range map[string]struct {
		disk                     doctor.Disk
		faults, notes, unchecked []string
	}{
		"small":       {disk: doctor.Disk{Used: 89, Free: gib / 100}},
		"large":       {disk: doctor.Disk{Used: 90, Free: 2 * gib}, faults: []string{"disk n1: 90% full: 2048 MiB"}},
		"little left": {disk: doctor.Disk{Used: 90, Free: gib}, faults: []string{"disk n1: 90% full"}},
		"full":        {disk: doctor.Disk{Used: 99, Free: 9 * gib}, faults: []string{"disk n1: 99% full"}},
		"no inodes":   {disk: doctor.Disk{InodesUsed: 99, Free: gib}, faults: []string{"disk n1: inodes"}},
		"gone":        {disk: doctor.Disk{Error: "no such file"}, unchecked: []string{"disk n1: no such file"}},
	} {
		report := diagnose(func(m *doctor.Member) { m.Facts.Disks = []doctor.Disk{c.disk} })
		want(t, name, report.Findings, c.faults...)
		want(t, name, report.Notes, c.notes...)
		want(t, name, report.Unchecked, c.unchecked...)
	}
}

func TestDiagnose_showsAFullStateDiskOnce(t *testing.T) {
	report := diagnose(func(m *doctor.Member) {
		m.Facts.Disks = []doctor.Disk{{Dir: "/state", Used: 100}, {Dir: "/engine", Used: 100}}
		m.Facts.Findings = []finding.Finding{{Check: finding.Disk, Cause: "It has stopped.", Remedy: "Free space."}}
	})
	want(t, "faults", report.Findings, "disk n1: It has stopped", "disk n1: /engine")
}

func TestDiagnose_saysWhichPathsWereNotProbed(t *testing.T) {
	report := diagnose(func(m *doctor.Member) {
		m.Facts.Survey = pathprobe.Survey{Error: "no tunnel", Skipped: 1, Paths: []pathprobe.Path{
			{Kind: pathprobe.WireGuard, Peer: "n2", Port: 4801, Sent: 2},
		}}
	})
	want(t, "faults", report.Findings)
	want(t, "unchecked", report.Unchecked, "path n1: no tunnel", "path n1: port 4801/udp of n2", "path: some nodes")
}

func TestDiagnose_recognizesTheFormerNodeOfAMachine(t *testing.T) {
	now := time.Unix(1e9, 0)
	present := doctor.Member{ID: "new", Hostname: "n1", Address: "10.0.0.1", Manager: true, Asked: now, Received: now}
	present.Facts = &doctor.NodeFacts{
		State: node.Active, Began: now, Ended: now,
		Raft: &doctor.RaftFacts{Leader: "new"}, Engine: doctor.EngineFacts{Version: "29.0"},
	}
	former := doctor.Member{ID: "old", Hostname: "n1", Address: "10.0.0.1", Manager: true, Down: true}
	swarm := &doctor.SwarmFacts{LastBackup: now}
	report := doctor.Diagnose(doctor.Facts{Now: now, Nodes: []doctor.Member{present, former}, Swarm: swarm})
	want(t, "faults", report.Findings, "node n1: with a new ID")
	want(t, "notes", report.Notes)
	if remedy := report.Findings[0].Remedy; !strings.Contains(remedy, "docker node demote old and docker node rm old") {
		t.Errorf("got the remedy %q", remedy)
	}
}

func TestDiagnose_namesAnExternalCAThatDoesNotSign(t *testing.T) {
	now := time.Unix(1e9, 0)
	m := doctor.Member{ID: "a", Hostname: "n1", Manager: true, Asked: now, Received: now}
	m.Facts = &doctor.NodeFacts{
		State: node.Active, Began: now, Ended: now,
		Raft: &doctor.RaftFacts{Leader: "a"}, Engine: doctor.EngineFacts{Version: "29.0"},
	}
	swarm := &doctor.SwarmFacts{
		LastBackup: now, Unsigned: []string{"n3"}, ExternalCAs: []string{"https://ca.example"},
	}
	report := doctor.Diagnose(doctor.Facts{Now: now, Nodes: []doctor.Member{m}, Swarm: swarm})
	want(t, "faults", report.Findings, "certificate: such as n3")
	if remedy := report.Findings[0].Remedy; !strings.Contains(remedy, "https://ca.example") {
		t.Errorf("got the remedy %q", remedy)
	}
}

func TestDiagnose_comparesTheFlagsThatManagersReport(t *testing.T) {
	now := time.Unix(1e9, 0)
	member := func(name string, manager bool, flags map[string]string) doctor.Member {
		facts := &doctor.NodeFacts{
			State: node.Active, Began: now, Ended: now, Raft: &doctor.RaftFacts{Leader: "n1"}, SharedFlags: flags,
		}
		return doctor.Member{ID: name, Hostname: name, Manager: manager, Asked: now, Received: now, Facts: facts}
	}
	report := doctor.Diagnose(doctor.Facts{Now: now, Swarm: &doctor.SwarmFacts{}, Nodes: []doctor.Member{
		member("n1", true, map[string]string{"strategy": "spread", "election-tick": "10"}),
		member("n2", true, map[string]string{"strategy": "binpack", "election-tick": "10", "newer": "1"}),
		member("older", true, nil),
		member("worker", false, map[string]string{"election-tick": "20"}),
	}})
	want(t, "faults", report.Findings, "flags: differ in --strategy: spread on n1; binpack on n2.")
}
