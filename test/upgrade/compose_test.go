//go:build linux

package upgrade_test

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// deployText runs skep deploy on the first node.
func (s *swarm) deployText(t *testing.T, exe, stack, text string) {
	t.Helper()
	file := filepath.Join(s.Dir, stack+".yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Log(s.skep(t, s.Nodes[0].Name, exe, "deploy", "--host", s.Nodes[0].DaemonHost, "-f", file, stack))
}

// everydayStack has a service for each default that a new version might change.
const everydayStack = `
x-all: &all {image: "tiny:1", command: [tiny, sleep]}
services:
  db: {<<: *all, volumes: ["db:/data"], secrets: [password], restart: always}
  web:
    <<: *all
    depends_on: [db]
    volumes: ["uploads:/uploads", "./logs:/logs"]
    deploy: {update_config: {order: start-first}, labels: {skep.shared-data: "true"}}
  worker: {<<: *all}
  proxy: {<<: *all, network_mode: host}
  nightly: {<<: *all, deploy: {mode: replicated-job, labels: {skep.schedule: "@every 24h"}}}
volumes: {db: , uploads: }
secrets: {password: {file: backup.key}}
`

func TestUpgrade_anUnchangedFileRestartsNothingAndBothClientsWork(t *testing.T) {
	t.Parallel()
	s := &swarm{testCluster: newCluster(t)}
	s.start(t)
	if !t.Run("the new client with released managers", func(t *testing.T) { s.testClient(t, s.new) }) {
		return
	}
	s.deployText(t, s.released, "shop", everydayStack)
	s.DockerAt(t, s.Nodes[0].DaemonHost, "service", "scale", "shop_worker=2")
	before := s.waitForContainers(t, 5)
	redeploy := func(when string) {
		t.Helper()
		s.deployText(t, s.new, "shop", everydayStack)
		if now := s.containers(t); !maps.Equal(now, before) {
			t.Fatalf("%s, containers were\n%v\nand are\n%v", when, before, now)
		}
	}
	redeploy("with only a new client")
	for _, n := range s.leaderLast(t) {
		replace(t, n.Daemon, s.new)
		labtest.Eventually(t, waitTimeout, func() error {
			_, err := s.TryDocker(n.DaemonHost, "exec", "shop_db.1", "tiny", "echo")
			return err
		})
	}
	redeploy("after the upgrade")
	s.removeStack(t, "shop")
	t.Run("the released client with new managers", func(t *testing.T) { s.testClient(t, s.released) })
}
