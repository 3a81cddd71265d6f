//go:build linux

package upgrade_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

const unnamedData = `
x-all: &all {image: "declares:1", command: [tiny, sleep], restart: always}
services:
  db: {<<: *all, volumes: [/anonymous, "%s:/absolute", "./data:/relative"]}
  cache: {<<: *all}
`

const changingService = `
services:
  db: {image: "declares:1", command: [tiny, sleep], network_mode: bridge, environment: {VERSION: "%d"}}
`

// TestUpgrade_keepsDataWithoutAName upgrades stacks from the releases in which anonymous volumes ended with their
// task, and directories had no home.
func TestUpgrade_keepsDataWithoutAName(t *testing.T) {
	t.Parallel()
	applies := func(release string) bool { return isBefore(release, release030) }
	fromEachRelease(t, applies, func(t *testing.T, c *testCluster) { testUnnamedData(t, &swarm{testCluster: c}) })
}

func testUnnamedData(t *testing.T, s *swarm) {
	s.start(t)
	first, absolute := s.nodes[0], filepath.Join(s.dir, "absolute")
	for _, n := range s.nodes {
		base := s.docker(t, n.Host(), "create", image, "tiny", "sleep")
		s.docker(t, n.Host(), "commit", "-c", "VOLUME /declared", base, "declares:1")
		s.docker(t, n.Host(), "rm", base)
	}
	s.skep(t, first.Name, "mkdir", "-p", absolute, filepath.Join(s.dir, "data"))
	s.docker(t, first.host, "swarm", "update", "--task-history-limit", "1") // so that the first containers are removed
	unchanged := fmt.Sprintf(unnamedData, absolute)
	s.deployText(t, s.released, "shop", unchanged)
	s.deployText(t, s.released, "blog", fmt.Sprintf(changingService, 1))
	files := map[string][]string{
		"shop_db.1":    {"/anonymous/f", "/declared/f", "/absolute/f", "/relative/f"},
		"shop_cache.1": {"/declared/f"},
		"blog_db.1":    {"/declared/f"},
	}
	for replica, paths := range files {
		for _, path := range paths {
			s.write(t, replica, path, path)
		}
	}
	services := []string{"shop_db", "shop_cache", "blog_db"}
	homes, before := s.places(t, 3, services...), s.waitForContainers(t, 3)
	check := func(from *node) {
		t.Helper()
		for replica, paths := range files {
			s.waitForFiles(t, from, replica, strings.Join(paths, "\n"), paths...)
		}
	}
	for _, n := range s.leaderLast(t) {
		replace(t, n.Process, s.new)
		check(n)
	}

	s.deployText(t, s.new, "shop", unchanged)
	labtest.Eventually(t, waitTimeout, func() error {
		got, err := s.tryDocker(first.host, "stack", "ps", "--no-trunc", "shop")
		if strings.Contains(got, "data warning") {
			err = fmt.Errorf("docker stack ps shows\n%s", got)
		}
		return err
	})
	if now := s.containers(t); !maps.Equal(now, before) {
		t.Fatalf("containers were\n%v\nand are\n%v", before, now)
	}
	s.deployText(t, s.new, "blog", fmt.Sprintf(changingService, 2))
	s.docker(t, first.host, "kill", "shop_db.1", "shop_cache.1")
	check(first)

	// Now no container refers to the volumes that the engines have named.
	s.docker(t, first.host, "service", "scale", "--detach", "shop_db=0", "shop_cache=0", "blog_db=0")
	s.waitForContainers(t, 0)
	s.docker(t, first.host, "volume", "prune", "--force")
	s.docker(t, first.host, "service", "scale", "--detach", "shop_db=1", "shop_cache=1", "blog_db=1")
	check(first)
	if now := s.places(t, 3, services...); !maps.Equal(now, homes) { // the machines share the directories of the test
		t.Errorf("replicas run on %v, and have their data on %v", now, homes)
	}
}

// deployText runs skep deploy on the first node. For a release without that command, it runs docker stack deploy.
func (s *swarm) deployText(t *testing.T, exe, stack, text string) {
	t.Helper()
	file := filepath.Join(s.dir, stack+".yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if exe == s.released && isBefore(s.release, release020) {
		s.docker(t, s.nodes[0].host, "stack", "deploy", "--detach", "--resolve-image=never", "-c", file, stack)
		return
	}
	t.Log(s.skep(t, s.nodes[0].Name, exe, "deploy", "--host", s.nodes[0].host, "-f", file, stack))
}

// everydayStack has a service for each default that has changed since 0.3.0.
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
	applies := func(release string) bool { return !isBefore(release, release030) }
	fromEachRelease(t, applies, func(t *testing.T, c *testCluster) { testUnchangedFile(t, &swarm{testCluster: c}) })
}

func testUnchangedFile(t *testing.T, s *swarm) {
	s.start(t)
	if !t.Run("the new client with released managers", func(t *testing.T) { s.testClient(t, s.new) }) {
		return
	}
	s.deployText(t, s.released, "shop", everydayStack)
	s.docker(t, s.nodes[0].host, "service", "scale", "shop_worker=2")
	s.createProject(t)
	before := s.waitForContainers(t, 9)
	redeploy := func(when string) {
		t.Helper()
		s.deployText(t, s.new, "shop", everydayStack)
		if now := s.containers(t); !maps.Equal(now, before) {
			t.Fatalf("%s, containers were\n%v\nand are\n%v", when, before, now)
		}
	}
	redeploy("with only a new client")
	if s.release == release030 {
		s.checkOnlyCurrentExport(t)
	}
	order := s.leaderLast(t)
	for i, n := range order {
		if s.release == release030 && i == len(order)-1 {
			s.checkFailoverRefused(t, n, order[0])
		}
		replace(t, n.Process, s.new)
		labtest.Eventually(t, waitTimeout, func() error {
			_, err := s.tryDocker(n.host, "exec", "shop_db.1", "tiny", "echo")
			return err
		})
		s.waitForStandbys(t, 1)
	}
	s.checkUpgradedProject(t)
	s.docker(t, s.nodes[0].host, "service", "update", "--detach", "--label-add", "skep.failover=auto", "site_db")
	redeploy("after the upgrade")
	s.docker(t, s.nodes[0].host, "stack", "rm", "site")
	s.removeStack(t, "shop")
	t.Run("the released client with new managers", func(t *testing.T) { s.testClient(t, s.released) })
}
