package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
)

const (
	oldBackup = 7 * 24 * time.Hour
	// rootNotice is how long before its end the CA's certificate is a fault.
	rootNotice = 30 * 24 * time.Hour
)

// diagnosis is a Report in the making.
type diagnosis struct {
	Facts
	report doctorreport.Report
	byID   map[string]*Member
	// byManagers has the problems of nodes that managers have posted.
	byManagers map[topic]bool
	// hidden is the result of hiddenNodes.
	hidden map[string]bool
	// hasLeader is set if a manager follows a leader.
	hasLeader bool
}

// topic is a kind of problem on the node with a hostname.
type topic struct {
	check finding.Check
	node  string
}

// Diagnose returns the report for facts.
func Diagnose(facts Facts) doctorreport.Report {
	d := &diagnosis{Facts: facts, byID: make(map[string]*Member, len(facts.Nodes))}
	d.report = doctorreport.Report{
		Findings: []finding.Finding{}, Notes: []finding.Finding{}, Unchecked: []finding.Finding{},
		Swarm: facts.Swarm != nil,
	}
	for i, m := range facts.Nodes {
		d.byID[m.ID] = &facts.Nodes[i]
	}
	if d.Swarm != nil {
		d.checkQuorum()
	}
	d.addManagersFindings()
	d.hidden = d.hiddenNodes()
	named := map[string]bool{}
	for _, f := range d.report.Findings {
		named[f.Node] = true
	}
	for _, m := range facts.Nodes {
		before := len(d.report.Findings)
		d.checkMember(m)
		d.summarize(m, named[m.Hostname] || len(d.report.Findings) > before)
	}
	d.noteUnprobedPaths()
	if d.Swarm == nil {
		d.unchecked(finding.Quorum, "", "Other nodes, the quorum, clocks, services and backups were not examined.",
			"Run skep doctor on a manager that is active.")
		return d.report
	}
	d.addOutages()
	d.checkVersions()
	d.checkFlags()
	d.report.Findings = append(d.report.Findings, d.Swarm.Findings...)
	d.report.Notes = append(d.report.Notes, d.Swarm.Notes...)
	d.checkSigning()
	d.checkBackup()
	d.checkSnapshots()
	d.withholdRemovals()
	d.cover()
	return d.report
}

// withholdRemovals takes back the remedies that delete data if no manager follows a leader. Managers that this one does
// not reach may have made that data the current one.
func (d *diagnosis) withholdRemovals() {
	for _, all := range [][]finding.Finding{d.report.Findings, d.report.Notes} {
		for i, f := range all {
			if f.DeletesData && !d.hasLeader {
				all[i].Remedy = "Keep it until the swarm has a leader."
			}
		}
	}
}

// fault adds the only fault of its kind on a node.
func (d *diagnosis) fault(check finding.Check, node, cause, remedy string) {
	d.faultOf("", check, node, cause, remedy)
}

// faultOf adds a fault that its subject tells from others of its kind.
func (d *diagnosis) faultOf(subject string, check finding.Check, node, cause, remedy string) {
	d.add(finding.Finding{Check: check, Node: node, Subject: subject, Cause: cause, Remedy: remedy})
}

func (d *diagnosis) add(f finding.Finding) { d.report.Findings = append(d.report.Findings, f) }

func (d *diagnosis) note(check finding.Check, node, cause, remedy string, owners ...string) {
	d.report.Notes = append(d.report.Notes, finding.Finding{Check: check, Node: node, Cause: cause, Remedy: remedy, Owners: owners})
}

func (d *diagnosis) unchecked(check finding.Check, node, cause, remedy string) {
	f := finding.Finding{Check: check, Node: node, Cause: cause, Remedy: remedy}
	d.report.Unchecked = append(d.report.Unchecked, f)
}

func (d *diagnosis) summarize(m Member, faulty bool) {
	s := doctorreport.NodeSummary{ID: m.ID, Hostname: m.Hostname, Faulty: faulty}
	if m.Manager {
		s.Role = "manager"
	} else if d.Swarm != nil || m.Facts.State == node.Active && m.Facts.Raft == nil {
		s.Role = "worker"
	}
	if f := m.Facts; f != nil {
		s.Examined, s.Skep, s.Engine, s.Paths = true, f.Version, f.Engine.Version, len(f.Survey.Paths)
	}
	d.report.Nodes = append(d.report.Nodes, s)
}

// checkQuorum believes only managers.
func (d *diagnosis) checkQuorum() {
	var managers []Member
	var leader *RaftFacts
	for _, m := range d.Nodes {
		if !m.Manager {
			continue
		}
		managers = append(managers, m)
		if raft := m.raft(); raft != nil && raft.Leader != "" {
			d.hasLeader = true
			if raft.Leader == m.ID {
				leader = raft
			}
		}
	}
	if !d.hasLeader {
		isLost := func(m Member) bool { return m.raft() == nil && !m.ShutsDown }
		shutsDown := func(m Member) bool { return m.ShutsDown }
		isReboot := slices.ContainsFunc(managers, shutsDown) && !slices.ContainsFunc(managers, isLost)
		cause := fmt.Sprintf("No manager that %s reaches has a leader: the swarm needs %d of its %d managers.",
			d.Swarm.Examiner, len(managers)/2+1, len(managers))
		d.add(finding.Finding{
			Check: finding.Quorum, IsReboot: isReboot && len(d.Swarm.WithoutLeader) == 0,
			Cause: strings.Join(append([]string{cause}, d.Swarm.WithoutLeader...), " "),
			Remedy: "Start or unlock the other managers, and let them reach each other. " +
				"If they run, ask one of them: they may have removed this node. If they are lost for good, run skep recover.",
		})
		return
	}
	for _, m := range managers {
		switch raft := m.raft(); {
		case m.isGone(): // its own fault says that it is a manager
		case raft != nil && raft.Leader != "" && slices.Contains(raft.Unreachable, m.ID):
			d.fault(finding.Quorum, m.Hostname,
				fmt.Sprintf("The manager %s cannot vote: its disk hangs or fails, or the leader gets no answers from it.", m.Hostname),
				"Check the disk with its state directory, and that it reaches the other managers.")
		case leader != nil && slices.Contains(leader.Unreachable, m.ID):
			d.fault(finding.Quorum, m.Hostname, fmt.Sprintf("The leader does not reach the manager %s.", m.Hostname),
				"Start or unlock it, and let the managers reach each other. "+
					"If it is lost for good, demote and remove it, and promote another node.")
		case m.Facts != nil && raft == nil:
			d.fault(finding.Quorum, m.Hostname, fmt.Sprintf("The manager on %s does not run.", m.Hostname),
				"Read docker info and the log of skep there.")
		case raft != nil && raft.Leader == "":
			d.fault(finding.Quorum, m.Hostname, fmt.Sprintf("The manager %s hears of no leader.", m.Hostname),
				"Let it reach the other managers, and them reach it.")
		}
	}
	if len(managers) == 2 && !managers[0].Down && !managers[1].Down {
		d.note(finding.Quorum, "", "With two managers, the swarm has no leader if either fails.",
			"Promote a third node with docker node promote.")
	}
}

// addManagersFindings adds the findings that managers have posted about other nodes. Several may have the same one.
func (d *diagnosis) addManagersFindings() {
	d.byManagers = map[topic]bool{}
	added := map[string]bool{}
	for _, m := range d.Nodes {
		if m.Facts == nil {
			continue
		}
		for _, f := range m.Facts.Findings {
			key := f.Key() + f.Cause
			if m.isAboutOther(f) && !added[key] {
				added[key] = true
				d.byManagers[topic{f.Check, f.Node}] = true
				f.Scope = finding.Scope{Kind: finding.InManagers, Node: f.Node}
				d.add(f)
			}
		}
	}
}

// isAboutOther reports whether a finding of the member concerns another node. Only a manager's can.
func (m Member) isAboutOther(f finding.Finding) bool { return m.Manager && f.Node != "" }

// hasPosted reports whether the member has posted a finding about itself with one of the checks.
func (m Member) hasPosted(checks ...finding.Check) bool {
	return slices.ContainsFunc(m.Facts.Findings, func(f finding.Finding) bool {
		return f.Node == "" && slices.Contains(checks, f.Check)
	})
}

func (m Member) raft() *RaftFacts {
	if m.Facts == nil {
		return nil
	}
	return m.Facts.Raft
}

// noteUnprobedPaths says which paths between nodes were left out.
func (d *diagnosis) noteUnprobedPaths() {
	var sampled, skipped bool
	for _, m := range d.Nodes {
		if m.Facts == nil {
			continue
		}
		survey := m.Facts.Survey
		sampled, skipped = sampled || survey.Sampled, skipped || survey.Skipped > 0
	}
	if skipped {
		d.unchecked(finding.Path, "",
			"The tunnels to some nodes were not probed: they are down or lack skep's networks.",
			"Start the nodes that are down.")
	}
	if sampled {
		d.unchecked(finding.Path, "",
			fmt.Sprintf("Each node has probed its tunnels to only %d others.", pathprobe.MaxPeers),
			"If a fault is between two particular nodes, test it with containers on both.")
	}
}

func (d *diagnosis) checkVersions() {
	nodes := map[string][]string{}
	for _, m := range d.Nodes {
		if m.Facts != nil {
			nodes[m.Facts.Version] = append(nodes[m.Facts.Version], m.Hostname)
		}
	}
	if len(nodes) < 2 {
		return
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(nodes)) {
		names := nodes[version]
		if len(names) > 3 {
			names = []string{fmt.Sprintf("%d nodes", len(names))}
		}
		parts = append(parts, version+" on "+strings.Join(names, ", "))
	}
	d.note(finding.Version, "", "The nodes run different versions of skep: "+strings.Join(parts, "; ")+".",
		"Finish the upgrade: some features need the same version on all nodes.")
}

// checkFlags compares each shared flag among the managers that report it.
func (d *diagnosis) checkFlags() {
	values, described := map[string][]string{}, map[string][]string{} // by flag
	for _, m := range d.Nodes {
		if !m.Manager || m.Facts == nil {
			continue
		}
		for flag, value := range m.Facts.SharedFlags {
			values[flag] = append(values[flag], value)
			described[flag] = append(described[flag], value+" on "+m.Hostname)
		}
	}
	for _, flag := range slices.Sorted(maps.Keys(values)) {
		if len(slices.Compact(values[flag])) > 1 {
			cause := fmt.Sprintf("The managers differ in --%s: %s.", flag, strings.Join(described[flag], "; "))
			d.faultOf(printable("--"+flag), finding.Flags, "", printable(cause),
				"Give all managers the same value in /etc/skep/daemon.json, and restart skep on one at a time.")
		}
	}
}

func (d *diagnosis) checkSigning() {
	const most = 5
	names := d.Swarm.Unsigned
	if len(names) == 0 {
		return
	}
	cause := fmt.Sprintf("The managers do not sign the certificates of %d of the nodes, such as %s.",
		len(names), strings.Join(names[:min(most, len(names))], ", "))
	remedy := "The leader's log has the reason."
	if len(d.Swarm.ExternalCAs) > 0 {
		remedy = "Check the external CA at " + strings.Join(d.Swarm.ExternalCAs, " or ") + ". " + remedy
	}
	d.fault(finding.Certificate, "", cause, remedy)
}

func (d *diagnosis) checkBackup() {
	const remedy = "Run skep snapshot setup REPOSITORY, or enable skep-backup.timer on the managers."
	switch last := d.Swarm.LastBackup; {
	case d.Swarm.Snapshots.Schedule != "": // snapshots have the state, and checkSchedule reports a missed one
	case last.IsZero():
		d.note(finding.Backup, "", "No backup of the swarm is recorded.", remedy)
	case d.Now.Sub(last) > oldBackup:
		days := int(d.Now.Sub(last).Hours() / 24)
		d.fault(finding.Backup, "", fmt.Sprintf("The last backup is %d days old.", days), remedy)
	}
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
