//go:build linux

package reach_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/clienttest"
	"github.com/skep/skep/test/users/usertest"
)

// transport is one way to a manager.
type transport struct {
	name   string
	client clienttest.Client
}

// transports returns all ways to a manager. The client of the users' port is a deployer, and the others are admins.
func (s *swarm) transports(t *testing.T, manager *node) []transport {
	t.Helper()
	manager.awaitPort(t, 2376)
	admin := usertest.Admin{Lab: s.Lab, Exe: s.Exe, CLI: s.CLI, Host: manager.DaemonHost}
	deployer := admin.Add(t, "ci-"+manager.Name, "--role", "deployer", "--stack", stack,
		"--stack", s.nodes[0].idleStack(), "--stack", s.nodes[1].idleStack(), "--stack", s.nodes[2].idleStack())
	if deployer.Address.Addr() != manager.Addr {
		t.Fatalf("the deployer connects to %s, want %s", deployer.Address, manager.Addr)
	}
	path := "PATH=" + s.startSSH(t, manager) + ":" + os.Getenv("PATH")
	return []transport{
		{"socket", clienttest.New(t, s.Lab, s.Exe, manager.DaemonHost)},
		{"ssh", clienttest.New(t, s.Lab, s.Exe, "ssh://"+manager.Addr.String(), path)},
		{"user port", clienttest.Client{Lab: s.Lab, Exe: s.Exe, Command: deployer.Command}},
	}
}

// The default key exchange takes several times as much processor time, and each connection has one.
const sshdConfig = `HostKey %[1]s/key
AuthorizedKeysFile %[1]s/key.pub
AuthenticationMethods publickey
KexAlgorithms curve25519-sha256
StrictModes no
PermitUserRC no
LogLevel ERROR
SetEnv HOME=%[1]s PATH=%[2]s DOCKER_HOST=%[3]s
`

// sshScript runs ssh without the files of this account, which ssh finds even if $HOME is another directory.
const sshScript = `#!/bin/sh
exec %[2]s -F none -i %[1]s/key -o UserKnownHostsFile=%[1]s/known_hosts -o StrictHostKeyChecking=accept-new \
	-o BatchMode=yes -o LogLevel=ERROR "$@"
`

// startSSH starts sshd on a machine. It returns a directory with an ssh command that can log in there.
func (s *swarm) startSSH(t *testing.T, n *node) string {
	t.Helper()
	sshd := labtest.Program(t, "/usr/sbin/sshd")
	ssh := labtest.Program(t, "ssh")
	dir := t.TempDir()
	config := filepath.Join(dir, "sshd_config")
	must(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(dir, "key")).Run())
	must(t, os.WriteFile(config, fmt.Appendf(nil, sshdConfig, dir, filepath.Dir(s.CLI.Path), n.DaemonHost), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "ssh"), fmt.Appendf(nil, sshScript, dir, ssh), 0o700))
	must(t, s.Lab.Command(t.Context(), n.Name, "mkdir", "-m", "755", "/run/sshd").Run())
	n.swarm.Spawn(t, n.Name, n.Name+"-sshd", sshd, "-D", "-e", "-f", config)
	n.awaitPort(t, 22)
	return dir
}

func (n *node) awaitPort(t *testing.T, port uint16) {
	t.Helper()
	eventually(t, func() error {
		conn, err := n.swarm.Lab.Dial(t.Context(), netip.AddrPortFrom(n.Addr, port))
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
