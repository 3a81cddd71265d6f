package install

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/version"
)

// Each case spoils n3, which is to join the swarm of n1 and n2.
func TestInstall_refusesAMachineBeforeItChangesAny(t *testing.T) {
	for want, spoil := range map[string]func(*fakeMachine){
		"need Linux with systemd":                       func(m *fakeMachine) { m.facts.HasSystemd = false },
		"for the architecture riscv64":                  func(m *fakeMachine) { m.facts.Kind.Arch = "riscv64" },
		"the disk of /usr is full":                      func(m *fakeMachine) { m.facts.Free = 900 << 20 },
		"it has Docker Engine 19.03":                    func(m *fakeMachine) { m.facts.EngineVersion = "19.03" },
		"a snap or Podman":                              func(m *fakeMachine) { m.facts.IsDockerForeign = true },
		"it runs skep manage":                           func(m *fakeMachine) { m.facts.RunsManage = true },
		"skep takeover":                                 func(m *fakeMachine) { m.facts.IsInDockerSwarm = true },
		"its skep is stopped":                           func(m *fakeMachine) { m.facts.HasIdentity = true },
		"its SSH server has the port 2377":              func(m *fakeMachine) { m.facts.SSHPort = 2377 },
		"and packages has the older " + version.Version: func(m *fakeMachine) { m.facts.Skep = "99.0.0~20270105062013.21d07e2c" },
		"it is in another swarm than root@n1": func(m *fakeMachine) {
			m.facts.Skep = newVersion
			m.facts.RunsDaemon = true
			m.info = swarm.Info{NodeID: "stranger", LocalNodeState: swarm.LocalNodeStateActive}
		},
	} {
		inVirtualTime(t, want, 3, func(t *testing.T, s *site) {
			s.mustInstall(oldVersion, "n1 n2")
			spoil(s.machine("n3"))
			wantError(t, s.install(newVersion, "n1 n2 n3"), "root@n3: ", want)
			if len(s.changes) > 0 {
				t.Errorf("it has made the changes %q", s.changes)
			}
		})
	}
}

func TestInstall_refusesASwarmThatItCannotLeaveWhole(t *testing.T) {
	for _, c := range []struct {
		names, want string
		spoil       func(*site)
	}{
		{names: "n1 n2 n3", want: "also has the machine n4"},
		{names: "n4", want: "no manager of that swarm is named"},
		{names: "n1 n2 n3 n4 n4", want: "both have the hostname n4"},
		{names: "n1 n2 n3- n4", want: "first run skep drain n3"},
		{names: "n1 n2 n3 n4", want: "root@n2: skep does not answer", spoil: func(s *site) { s.machine("n2").failsAt = time.Now() }},
		{names: "n1 n2 n4", want: "run docker node demote id-n3 and docker node rm id-n3", spoil: func(s *site) {
			s.nodes[2].Status.State = swarm.NodeStateDown
		}},
		{names: "n1 n2 n3 n4", want: "the machine with this name has left it", spoil: func(s *site) {
			s.nodes[3].Status.State = swarm.NodeStateDown
			s.machine("n4").info = swarm.Info{LocalNodeState: swarm.LocalNodeStateInactive}
		}},
	} {
		inVirtualTime(t, c.want, 4, func(t *testing.T, s *site) {
			s.mustInstall(oldVersion, "n1 n2 n3 n4")
			if c.spoil != nil {
				c.spoil(s)
			}
			wantError(t, s.install(newVersion, c.names), c.want)
			if len(s.changes) > 0 {
				t.Errorf("it has made the changes %q", s.changes)
			}
		})
	}
}

func TestInstall_namesAllMachinesThatItRefuses(t *testing.T) {
	s := newSite(t, 3)
	s.machine("n1").facts.Free = 0
	s.machine("n3").facts.Kind.Arch = "arm64"
	wantError(t, s.install(newVersion, "n1 n2 n3"), "root@n1: the disk", "root@n3: it needs a .deb package")
}
