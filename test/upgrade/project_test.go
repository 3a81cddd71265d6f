//go:build linux

package upgrade_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// projectStack is a project on the first node. Release 08d4fdfa pins app and seed there, and makes two standbys.
const projectStack = `
x-all: &all {image: "tiny:1", command: [tiny, sleep], network_mode: bridge}
services:
  app: {<<: *all, volumes: ["./data:/data", "./conf:/conf:ro"], deploy: {labels: {release: "%d"}}}
  seed: {<<: *all, command: [tiny, echo], volumes: ["./conf:/conf:ro"], deploy: {mode: replicated-job}}
  db: {<<: *all, volumes: ["db:/data"], deploy: {labels: {%s}}}
  files: {<<: *all, volumes: ["files:/data"], deploy: {labels: {%[2]s}}}
volumes: {db: , files: }
`

// createProject deploys two releases of projectStack with the released version. The second adds the standbys.
func (s *swarm) createProject(t *testing.T) {
	t.Helper()
	home := s.nodes[0]
	deploy := func(release int, labels string) {
		// A small directory would become configs.
		const write = `mkdir -p /srv/site/conf && cd /srv/site && truncate -s 8M conf/file && echo "$0" >compose.yaml`
		s.skep(t, home.Name, "sh", "-c", write, fmt.Sprintf(projectStack, release, labels))
		s.deployProject(t, s.released)
	}
	for _, n := range s.nodes[1:] { // so that both volumes get one home
		s.docker(t, home.host, "node", "update", "--availability", "pause", n.Name)
	}
	deploy(1, "")
	for _, n := range s.nodes[1:] {
		s.docker(t, home.host, "node", "update", "--availability", "active", n.Name)
	}
	deploy(2, "skep.standby: 10s")
	labtest.Eventually(t, waitTimeout, func() error {
		if all, err := s.projectStandbys(); err != nil || len(all) != 2 {
			return fmt.Errorf("the standbys are %+v: %v", all, err)
		}
		return nil
	})
	if s.release == release030 && s.checkUnpinned() == nil {
		t.Fatal("the released version has written no constraint")
	}
}

func (s *swarm) deployProject(t *testing.T, exe string) {
	t.Helper()
	t.Log(s.skep(t, s.nodes[0].Name, exe, "deploy", "--host", s.nodes[0].host, "-f", "/srv/site/compose.yaml", "site"))
}

// projectStandbys returns the complete standby of each volume of the project.
func (s *swarm) projectStandbys() (all []volumestatus.Standby, _ error) {
	var volumes []volumestatus.Volume
	err := labtest.Get(s.nodes[0].host, volumestatus.Path+"?size=false", &volumes)
	for _, v := range volumes {
		if strings.HasPrefix(v.Name, "site_") && v.Standby != nil && !v.Standby.Time.IsZero() {
			all = append(all, *v.Standby)
		}
	}
	return all, err
}

// waitForStandbys waits until the standbys have at least some volumes each. No answer may show a volume without a copy.
func (s *swarm) waitForStandbys(t *testing.T, volumes int) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		all, err := s.projectStandbys()
		switch {
		case err != nil:
		case len(all) != 2:
			t.Fatalf("a volume has no copy: the standbys are %+v", all)
		case min(len(all[0].Volumes), len(all[1].Volumes)) < volumes:
			err = fmt.Errorf("the standbys are %+v, want %d volumes in each", all, volumes)
		}
		return err
	})
}

// checkUnpinned returns an error if a current or previous spec of the project has a constraint.
func (s *swarm) checkUnpinned() error {
	specs, err := s.tryDocker(s.nodes[0].host, "service", "inspect", "site_app", "site_seed")
	if strings.Contains(specs, "node.hostname") {
		err = fmt.Errorf("a constraint is left: %s", specs)
	}
	return err
}

// checkUpgradedProject deploys the project with both versions, and rolls it back. None of that may restart a container.
func (s *swarm) checkUpgradedProject(t *testing.T) {
	t.Helper()
	home := s.nodes[0]
	s.waitForStandbys(t, 2)
	labtest.Eventually(t, waitTimeout, s.checkUnpinned)
	s.waitForRecord(t, "/srv/site/conf", home.Name)
	for _, exe := range []string{s.new, s.released} {
		s.deployProject(t, exe)
		labtest.Eventually(t, waitTimeout, s.checkUnpinned)
	}
	t.Log(s.skep(t, home.Name, s.new, "rollback", "--host", home.host, "--yes", "--to", "1", "site"))
	const labels = `{{index .Spec.Labels "release"}}{{index .Spec.Labels "skep.standby"}}`
	if got := s.docker(t, home.host, "service", "inspect", "--format", labels, "site_app", "site_db"); got != "1\n10s" {
		t.Errorf("after the rollback, the release and the standby are %q", got)
	}
	labtest.Eventually(t, waitTimeout, s.checkUnpinned)
	s.waitForStandbys(t, 2)
}

// checkFailoverRefused asks for an automatic failover while the leader is the only manager of the released version.
func (s *swarm) checkFailoverRefused(t *testing.T, leader, upgraded *node) {
	t.Helper()
	_, err := s.tryDocker(upgraded.host, "service", "update", "--detach", "--label-add", "skep.failover=auto", "site_db")
	wantRefusal(t, err, "does not support the label skep.failover=auto")
	const file = `services: {db: {image: "tiny:1", deploy: {labels: {skep.standby: 1m, skep.failover: auto}}}}`
	for _, n := range []*node{leader, upgraded} {
		_, err := s.trySkep(n.Name, "sh", "-c", `echo "$0" | "$1" deploy --host "$2" -f - auto`, file, s.new, n.host)
		wantRefusal(t, err, "too old for an automatic failover")
	}
}

// checkOnlyCurrentExport asks a released manager for the copy of a node that is not the home.
func (s *swarm) checkOnlyCurrentExport(t *testing.T) {
	t.Helper()
	_, err := s.trySkep(s.nodes[0].Name, s.new, "volume", "export", "--host", s.nodes[0].host, s.nodes[1].Name+"/site_db")
	wantRefusal(t, err, "exports only current copies")
}

func wantRefusal(t *testing.T, err error, phrase string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), phrase) {
		t.Fatalf("got %v, want %q", err, phrase)
	}
}
