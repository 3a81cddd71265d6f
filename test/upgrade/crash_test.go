//go:build linux

package upgrade_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/install"
	"github.com/skep/skep/internal/install/machine"
	"github.com/skep/skep/internal/install/packagedir"
	"github.com/skep/skep/internal/install/rootshell"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
)

// crashingRelease ends with a panic as the leader, for as long as the restore of a stack without data is stored. The Makefile
// builds it in advance.
const crashingRelease = "22edb557"

const (
	stackWithData = `
services:
  db: {image: "tiny:1", command: [tiny, sleep], network_mode: bridge, volumes: ["data:/data"], secrets: [password]}
volumes: {data: }
secrets: {password: {file: password}}
`
	stackWithoutData = `
services:
  web: {image: "tiny:1", command: [tiny, sleep], network_mode: bridge}
`
)

func TestUpgrade_recoversASwarmInWhichEachLeaderCrashes(t *testing.T) {
	t.Parallel()
	labtest.Skip(t)
	if _, err := exec.LookPath("restic"); err != nil {
		t.Skip("restic is not installed")
	}
	released := labtest.Released(t, crashingRelease)
	s := shellswarm.New(t, lab.Config{Images: []string{programs.TinyImage(t, image)}, DockerdFlags: labtest.NoFirewall()}, 3)
	newProgram := s.Exe
	s.Exe = released
	s.ScriptEnv = []string{"RESTIC_PASSWORD=secret"}
	s.Form(3)
	for name, text := range map[string]string{"shop.yaml": stackWithData, "site.yaml": stackWithoutData, "password": "hunter2"} {
		s.Must(os.WriteFile(filepath.Join(s.Dir, name), []byte(text), 0o600))
	}
	s.Run("$SKEP deploy --yes -f site.yaml site && $SKEP snapshot setup $PWD/repository")
	s.Run("$SKEP deploy --yes -f shop.yaml shop && docker cp password shop_db.1:/data/kept")
	const describe = "docker node ls -q && docker service ls -q && docker secret ls -q && " +
		"docker inspect --format '{{.Id}} {{.State.StartedAt}}' shop_db.1"
	before := s.Until(describe)

	// The client may lose its manager, so its result says nothing. Two leaders crash, and the third manager has no majority.
	s.Process(lab.Hub, "env", "RESTIC_PASSWORD=secret", "DOCKER_CONFIG="+s.Dir, "DOCKER_HOST="+s.Host("n1"),
		released, "snapshot", "restore", "--yes", "site")
	machines := labMachines(s, newProgram)
	s.Eventually(func() error {
		crashed := 0
		for _, m := range machines {
			if m.hasEnded() {
				crashed++
			}
		}
		return shellswarm.Check(crashed >= 2, fmt.Sprintf("%d managers have crashed", crashed))
	})

	rescue(s, machines)
	for _, m := range machines {
		if !m.isUpgraded {
			m.upgrade()
		}
	}
	s.Exe = newProgram
	s.Until(`test "$(docker node ls --format '{{.Status}} {{.ManagerStatus}}' | grep -cE 'Ready (Leader|Reachable)')" = 3`)
	if after := s.Until(describe); after != before {
		t.Errorf("the swarm had\n%s\nand has\n%s", before, after)
	}
	s.Until("docker exec site_web.1 tiny echo")
	s.Until("$SKEP snapshot restore --yes site") // the new leader survives the same request
	// A new container gets the secret from the managers.
	s.Until("$SKEP restart --stack shop")
	for _, path := range []string{"/data/kept", "/run/secrets/password"} {
		if got := s.Until("docker exec shop_db.1 tiny cat " + path); strings.TrimSpace(got) != "hunter2" {
			t.Errorf("%s has %q", path, got)
		}
	}
}

// rescue runs the first step of skep install.
func rescue(s *shellswarm.Swarm, machines []*labMachine) {
	var hosts []*install.Host
	for _, m := range machines {
		api, err := skepclient.Connect(&dockerhost.Endpoint{Host: s.Host(m.name)})
		s.Must(err)
		s.T.Cleanup(func() { _ = api.Close() })
		hosts = append(hosts, &install.Host{Target: rootshell.Target{Host: m.name}, System: m, API: api})
	}
	packages := &packagedir.Set{Version: "0.6.0", Files: map[packagedir.Kind]string{{Format: packagedir.Deb}: "skep.deb"}}
	_, plan, err := install.ExamineOrRescue(s.T.Context(), hosts, netip.Prefix{}, packages)
	s.Must(err)
	s.Must(shellswarm.Check(plan != nil, "skep install finds no crash"))
	s.Must(plan.Apply(s.T.Context(), func(line string) { s.T.Log(line) }))
}

// labMachine stands for a machine on which systemd does not restart skep. It has the methods of install.System that a rescue calls.
type labMachine struct {
	install.System
	swarm            *shellswarm.Swarm
	name, newProgram string
	isUpgraded       bool
}

func labMachines(s *shellswarm.Swarm, newProgram string) []*labMachine {
	var machines []*labMachine
	for _, m := range s.Lab.Machines() {
		machines = append(machines, &labMachine{swarm: s, name: m.Name, newProgram: newProgram})
	}
	return machines
}

func (m *labMachine) hasEnded() bool { return !m.swarm.Daemons[m.name].IsRunning() }

func (m *labMachine) Survey(context.Context) (machine.Facts, error) {
	facts := machine.Facts{
		Hostname: m.name, HasSystemd: true, Kind: packagedir.Kind{Format: packagedir.Deb}, CanListAddresses: true,
		HasDockerSocket: true, Skep: "0.5.0", IsSkepComplete: true, RunsDaemon: true, HasIdentity: true, IsCrashing: m.hasEnded(),
	}
	if m.isUpgraded {
		facts.Skep = "0.6.0"
	}
	return facts, nil
}

func (m *labMachine) InstallSkep(context.Context, packagedir.Format, string) error {
	m.upgrade()
	return nil
}

// upgrade starts the new program with an empty log, so that only its own panics fail the test.
func (m *labMachine) upgrade() {
	daemon := m.swarm.Daemons[m.name]
	if !m.hasEnded() {
		_ = daemon.Proc().Signal(syscall.SIGTERM) // it may crash at this moment
		m.swarm.Eventually(func() error { return shellswarm.Check(m.hasEnded(), m.name+" does not stop") })
	}
	m.swarm.Must(os.Truncate(daemon.Log, 0))
	m.swarm.Start(m.name, m.newProgram)
	m.isUpgraded = true
}
