package install

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client/pkg/versions"

	"github.com/skep/skep/internal/install/machine"
	"github.com/skep/skep/internal/install/packagedir"
	"github.com/skep/skep/internal/lib/words"
)

// This file has the refusals. All of them come before the first change of any machine.

const (
	oldestEngine = "20.10"
	// These are the bytes that must be free to download and unpack the tools with Docker Engine, and to install anything else.
	spaceWithEngine    = 1 << 30
	spaceWithoutEngine = 256 << 20
)

// checkSystem refuses a machine on which skep daemon cannot be installed or started.
func checkSystem(f machine.Facts) error {
	hasEngine := !slices.Contains(f.Missing, machine.Engine)
	switch {
	case !f.HasSystemd || f.Kind.Format == "":
		return errors.New("the packages need Linux with systemd, and apt or dnf; see docs/start/install.md#by-hand")
	case !f.CanListAddresses:
		return errors.New("the program ip is missing; install iproute2 there")
	case hasEngine && !f.HasDockerSocket:
		return errors.New("its Docker Engine has no unit docker.socket; replace it by the package of the distribution or of Docker")
	case f.IsDockerForeign:
		return errors.New("its docker is a snap or Podman, which skep cannot use; replace it by Docker Engine")
	case f.EngineVersion != "" && versions.LessThan(f.EngineVersion, oldestEngine):
		return fmt.Errorf("it has Docker Engine %s; upgrade that to %s or later", f.EngineVersion, oldestEngine)
	case f.RunsManage:
		return errors.New("it runs skep manage, which has the socket of skep daemon; stop that with " +
			"systemctl disable --now skep.service skep.socket")
	case f.RunsDaemon && f.Skep == "":
		return errors.New("its skep is not from a package; upgrade it by hand, see docs/upgrading.md")
	case f.HasIdentity && !f.RunsDaemon:
		return errors.New("it is a node of a swarm, but its skep is stopped; run skep socket on there, " +
			"or move /var/lib/skep away to give that swarm up")
	}
	return nil
}

// checkMembers refuses hosts that belong elsewhere, and a swarm with nodes that are not among the hosts.
func (s *Survey) checkMembers() error {
	var errs []error
	byName := map[string]*Host{}
	for _, h := range s.Hosts {
		errs = append(errs, h.blame(s.checkMembership(h)))
		name := s.nameOf(h)
		if other := byName[name]; other != nil {
			errs = append(errs, fmt.Errorf("%s and %s both have the hostname %s; name each machine once, or change one with "+
				"hostnamectl set-hostname", other.Target, h.Target, name))
		}
		byName[name] = h
	}
	for _, n := range s.Nodes {
		isNamed := slices.ContainsFunc(s.Hosts, func(h *Host) bool { return h.Swarm.NodeID == n.ID })
		if !isNamed {
			errs = append(errs, s.unnamedNode(n))
		}
	}
	return errors.Join(errs...)
}

func (s *Survey) checkMembership(h *Host) error {
	isInSwarm := h.Swarm.LocalNodeState != "" && h.Swarm.LocalNodeState != swarm.LocalNodeStateInactive
	switch {
	case s.nodeOf(h) != nil:
		return nil
	case h.Facts.IsInDockerSwarm:
		return errors.New("it is in a swarm of Docker's; move that to skep with skep takeover (docs/start/from-swarm-mode.md), " +
			"or run docker swarm leave there")
	case isInSwarm && s.Manager == nil:
		return errors.New("it is in a swarm, but no manager of that swarm is named; name all its machines, or run " +
			"docker swarm leave there, which stops its tasks")
	case isInSwarm:
		return fmt.Errorf("it is in another swarm than %s, or was removed from that one; leave it out, or run "+
			"docker swarm leave --force there, which stops its tasks", s.Manager.Target)
	}
	return nil
}

func (s *Survey) unnamedNode(n swarm.Node) error {
	if n.Status.State == swarm.NodeStateReady {
		return fmt.Errorf("the swarm of %s also has the machine %s (%s); name all its machines",
			s.Manager.Target, nodeName(n), words.Printable(n.Status.Addr))
	}
	commands := "docker node rm " + n.ID
	if n.Spec.Role == swarm.NodeRoleManager {
		commands = "docker node demote " + n.ID + " and " + commands
	}
	cause := "which is down; start and name its machine. If that is gone for good"
	if slices.ContainsFunc(s.Hosts, func(h *Host) bool { return h.Facts.Hostname == n.Description.Hostname }) {
		cause = "but the machine with this name has left it or was set up anew. To go on"
	}
	return fmt.Errorf("the swarm of %s also has the node %s, %s, first do what skep doctor says about its data, and then run %s",
		s.Manager.Target, nodeName(n), cause, commands)
}

// checkStep refuses a step that would fail or do harm.
func checkStep(step *Step, packages *packagedir.Set, firewall machine.Firewall) error {
	f := step.Host.Facts
	space := uint64(spaceWithoutEngine)
	if slices.Contains(f.Missing, machine.Engine) {
		space = spaceWithEngine
	}
	installs := step.NeedsPackage || len(f.Missing) > 0
	switch {
	case f.Skep != "" && f.Skep.Compare(packages.Version) > 0:
		return fmt.Errorf("it has skep %s, and %s has the older %s; use newer packages, or see docs/upgrading.md#going-back",
			f.Skep, packages.Dir, packages.Version)
	case step.NeedsPackage && packages.Files[f.Kind] == "":
		return fmt.Errorf("it needs a .%s package for the architecture %s, and %s has only %s",
			f.Kind.Format, f.Kind.Arch, packages.Dir, describeKinds(packages))
	case installs && f.FullestDir != "" && f.Free < space:
		return fmt.Errorf("the disk of %s is full: it has %s free, and the installation needs %s",
			f.FullestDir, units.BytesSize(float64(f.Free)), units.BytesSize(float64(space)))
	case slices.Contains(firewall.ControlPorts, f.SSHPort):
		return fmt.Errorf("its SSH server has the port %d, which skep needs; give SSH another port", f.SSHPort)
	}
	return nil
}

func describeKinds(packages *packagedir.Set) string {
	var kinds []string
	for kind := range packages.Files {
		kinds = append(kinds, kind.Arch+"."+string(kind.Format))
	}
	slices.Sort(kinds)
	return strings.Join(kinds, ", ")
}

// nodeName returns the hostname of a node, or its ID if it has never connected.
func nodeName(n swarm.Node) string { return words.Printable(cmp.Or(n.Description.Hostname, n.ID)) }
