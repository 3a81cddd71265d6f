package doctor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
)

const (
	maxClockOffset = 5 * time.Second
	// minCertificateLeft is below the fifth of its time at which a certificate is renewed at the latest.
	minCertificateLeft = 0.15

	// A disk gets a note from nearlyFull percent on. It is a fault if less than minFree bytes are left then,
	// or from full percent on.
	nearlyFull, full = 90, 99
	minFree          = 2 << 30
)

func (d *diagnosis) checkMember(m Member) {
	d.checkPresence(m)
	d.checkNAT(m)
	if m.Facts == nil {
		d.checkDescription(m)
		return
	}
	d.checkState(m)
	for _, f := range m.Facts.Findings {
		if !m.isAboutOther(f) && !d.byManagers[topic{f.Check, m.Hostname}] {
			f.Node = m.Hostname
			d.report.Findings = append(d.report.Findings, f)
		}
	}
	for _, f := range m.Facts.Notes {
		d.note(f.Check, m.Hostname, f.Cause, f.Remedy)
	}
	d.checkEngine(m)
	d.checkCertificate(m)
	d.checkClock(m)
	for i, disk := range m.Facts.Disks {
		if i > 0 || !m.hasPosted(finding.Disk) { // nodes watch the disk of their state directory
			d.checkDisk(m.Hostname, disk)
		}
	}
	d.checkPaths(m)
}

// checkDescription reports what the managers know of a node that has not answered.
func (d *diagnosis) checkDescription(m Member) {
	if m.Down {
		return
	}
	if m.DiskNearlyFull {
		d.note(finding.Disk, m.Hostname, fmt.Sprintf("The engine's disk on %s is nearly full.", m.Hostname), diskRemedy)
	}
	for _, c := range m.PortConflicts {
		d.fault(finding.Port, m.Hostname, c.Cause(m.Hostname), c.Remedy())
	}
}

func (d *diagnosis) checkPresence(m Member) {
	name := m.Hostname
	switch {
	case m.Down && d.hasRejoined(m):
		d.fault(finding.Node, name,
			fmt.Sprintf("Node %s is down, and its machine %s is in the swarm with a new ID.", m.ID, name),
			fmt.Sprintf("Remove the former node with %s.", m.removal()))
	case m.Down && m.Drained && !m.Manager:
		d.note(finding.Node, name, fmt.Sprintf("Node %s is drained and down.", name),
			fmt.Sprintf("If it does not come back, run docker node rm %s.", m.ID))
	case m.Down:
		d.fault(finding.Node, name, fmt.Sprintf("Node %s at %s is down: the leader gets no heartbeats.", name, m.Address),
			fmt.Sprintf("Start the machine, its engine and skep, and run skep doctor there. "+
				"After a restore, or if all addresses have changed, run skep reconnect with those of the nodes. "+
				"If it is lost for good, run %s.", m.removal()))
	case m.Outcome == Silent:
		d.fault(finding.Node, name,
			fmt.Sprintf("Node %s at %s does not answer the manager %s.", name, m.Address, d.Swarm.Examiner),
			"Run skep doctor there: its skep may be stopped, locked, frozen or overloaded, or cut off from this manager.")
	case m.Outcome == Garbled:
		d.fault(finding.Node, name, fmt.Sprintf("Node %s has sent an invalid report.", name),
			"Run skep doctor there, and read the log of its skep.")
	case m.Outcome == Stock && d.byManagers[topic{finding.Engine, name}]:
	case m.Outcome == Stock:
		d.unchecked(finding.Engine, name, fmt.Sprintf("Node %s was not examined: its engine has joined without skep.",
			name),
			"Check it with docker info there.")
	case m.Outcome == Closed:
		d.unchecked(finding.Node, name, fmt.Sprintf("Node %s was not examined: it has --engine-api none.", name),
			"Run skep doctor there.")
	case m.Outcome == Outdated:
		d.unchecked(finding.Version, name, fmt.Sprintf("Node %s was not examined: its skep is too old.", name),
			"Upgrade skep there.")
	}
}

// hasRejoined reports whether a node that is up has the hostname and the address of m.
func (d *diagnosis) hasRejoined(m Member) bool { return d.hostsUp[host{m.Hostname, m.Address}] }

// removal returns the commands that remove the member from the swarm.
func (m Member) removal() string {
	if m.Manager {
		return fmt.Sprintf("docker node demote %[1]s and docker node rm %[1]s", m.ID)
	}
	return "docker node rm " + m.ID
}

func (d *diagnosis) checkState(m Member) {
	name, f := m.Hostname, m.Facts
	if f.Error != "" && m.hasPosted(finding.Certificate, finding.Disk, finding.Identity, finding.RaftLog) {
		return // these stop a node, and have a better remedy
	}
	reason := strings.TrimSuffix(f.Error, ".")
	switch f.State {
	case node.Active:
	case node.Inactive:
		if !f.Engine.InSwarm {
			d.fault(finding.Node, name, fmt.Sprintf("Node %s is in no swarm.", name),
				"Run docker swarm init or docker swarm join.")
		}
	case node.Locked:
		d.fault(finding.Node, name, fmt.Sprintf("The manager %s is locked.", name), "Run docker swarm unlock there.")
	case node.Pending:
		if m.hasPosted(finding.Node) {
			return // with the error of its last attempt
		}
		d.fault(finding.Node, name,
			fmt.Sprintf("Node %s waits for the swarm: %s.", name, cmp.Or(reason, "no leader has accepted it yet")),
			"More than half of the managers must run, be unlocked, and be reachable from this node.")
	default:
		d.fault(finding.Node, name, fmt.Sprintf("Node %s has failed: %s.", name, reason),
			"Read docker info and the log of skep there.")
	}
}

func (d *diagnosis) checkEngine(m Member) {
	name, e := m.Hostname, m.Facts.Engine
	switch {
	case e.Error != "":
		d.fault(finding.Engine, name, fmt.Sprintf("The engine of %s does not answer: %s.", name, e.Error),
			"Run systemctl restart docker there.")
	case e.Version == "":
		d.unchecked(finding.Engine, name, fmt.Sprintf("The engine of %s answers, but did not describe itself in time.", name),
			"Run skep doctor again when the machine is less busy.")
	case e.InSwarm && m.Facts.State == node.Inactive:
		d.fault(finding.Engine, name,
			fmt.Sprintf("The engine of %s is in a swarm without the skep that runs beside it.", name), rejoinRemedy)
	case e.SameSwarm:
		d.note(finding.Engine, name,
			fmt.Sprintf("The engine of %s is a node of this swarm beside its skep, so the machine counts twice.", name),
			"Unless a takeover still has to move its tasks, run docker swarm leave at the engine's socket.")
	case e.InSwarm && m.Facts.State == node.Active:
		d.fault(finding.Engine, name, fmt.Sprintf("The engine of %s is in another swarm than its skep.", name),
			"Run docker swarm leave at the engine's socket: two swarms on one machine conflict.")
	}
}

func (d *diagnosis) checkCertificate(m Member) {
	name, f := m.Hostname, m.Facts
	posted := m.hasPosted(finding.Certificate) || d.byManagers[topic{finding.Certificate, name}]
	if f.CertificateTo.IsZero() || posted {
		return
	}
	switch left := f.CertificateTo.Sub(f.Ended); {
	case left < 0:
		d.fault(finding.Certificate, name, fmt.Sprintf("The certificate of %s expired at %s.", name,
			date(f.CertificateTo)),
			"If its clock is right, let the node leave the swarm and join again.")
	case f.Ended.Before(f.CertificateFrom):
		d.fault(finding.Certificate, name,
			fmt.Sprintf("By the clock of %s, its certificate is not valid before %s.", name, date(f.CertificateFrom)),
			clockRemedy)
	case left.Seconds() < minCertificateLeft*f.CertificateTo.Sub(f.CertificateFrom).Seconds():
		d.fault(finding.Certificate, name,
			fmt.Sprintf("The certificate of %s was not renewed, and expires at %s.", name, date(f.CertificateTo)),
			"The log of skep there says why. The node must reach a manager, and both clocks must be right.")
	}
}

const clockRemedy = "Synchronize the clocks of all machines, for example with timedatectl set-ntp true."

// checkClock reports only an offset that no delay of the request or its answer can explain.
func (d *diagnosis) checkClock(m Member) {
	if d.Swarm == nil {
		return
	}
	offset, direction := m.Facts.Ended.Sub(m.Received), "ahead of"
	if behind := m.Asked.Sub(m.Facts.Began); behind > offset {
		offset, direction = behind, "behind"
	}
	if offset > maxClockOffset {
		d.fault(finding.Clock, m.Hostname, fmt.Sprintf("The clock of %s is %s %s that of %s.",
			m.Hostname, offset.Round(time.Second), direction, d.Swarm.Examiner), clockRemedy)
	}
}

const diskRemedy = "Free space there, or enlarge the disk; docker system df shows what the engine uses."

func (d *diagnosis) checkDisk(name string, disk Disk) {
	space := fmt.Sprintf("The disk with %s on %s is %.0f%% full: %d MiB are free.", disk.Dir, name, disk.Used,
		disk.Free>>20)
	switch {
	case disk.Error != "":
		d.unchecked(finding.Disk, name, fmt.Sprintf("The disk with %s on %s was not measured: %s.", disk.Dir, name,
			disk.Error),
			"Check it with df there.")
	case disk.Used >= full || disk.Used >= nearlyFull && disk.Free < minFree:
		d.fault(finding.Disk, name, space, diskRemedy)
	case disk.InodesUsed >= full:
		d.fault(finding.Disk, name, fmt.Sprintf("The disk with %s on %s has hardly any free inodes.", disk.Dir, name),
			"Remove files there, such as unused images.")
	case disk.Used >= nearlyFull:
		d.note(finding.Disk, name, space, diskRemedy)
	}
}

func (d *diagnosis) checkPaths(m Member) {
	survey := m.Facts.Survey
	if survey.Error != "" {
		d.unchecked(finding.Path, m.Hostname,
			fmt.Sprintf("Not all paths from %s were probed: %s.", m.Hostname, survey.Error),
			"Run skep net doctor there, and read the log of its skep.")
	}
	for _, p := range survey.Paths {
		if isDeadTunnel(p) && (d.hidden[m.ID] || d.hidden[p.PeerID]) {
			continue // checkNAT names the cause
		}
		if peer := d.byID[p.PeerID]; peer != nil {
			if peer.Down && peer.Facts == nil {
				continue // one finding about that node is enough
			}
			p.Peer = peer.Hostname
		}
		if f, faulty := p.Finding(m.Hostname); faulty {
			d.report.Findings = append(d.report.Findings, f)
		} else if p.State() == pathprobe.Untested {
			d.unchecked(finding.Path, m.Hostname,
				fmt.Sprintf("Node %s was too busy to probe port %s of %s.", m.Hostname, p.PortName(), p.Peer),
				"Run skep doctor again.")
		}
	}
}
