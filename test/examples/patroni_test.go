//go:build linux

package examples_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/shellswarm"
)

func testPatroni(s swarm) {
	s.need("/usr/bin/patroni", "/usr/bin/etcd", "/usr/sbin/haproxy", "/usr/bin/curl", "nft")
	postgres := programs.PostgresDir(s.T)
	defer s.explainFailure("postgres", "client")
	s.standIn("debian", postgres)
	s.deploy(`set -e; cd examples/patroni
		head -c 24 /dev/urandom | base64 | docker secret create postgres-password -
		head -c 24 /dev/urandom | base64 | docker secret create postgres-replication-password -
		$SKEP deploy --yes`)

	old := s.awaitCluster()
	machine := s.machineOf(old)
	s.Manager = "n1"
	if machine == "n1" {
		s.Manager = "n2"
	}
	s.Until(psql(old, "CREATE TABLE IF NOT EXISTS orders (id uuid PRIMARY KEY DEFAULT gen_random_uuid())"))
	s.Run("cd client && NODE=" + s.Manager + " IMAGE=" + s.imageOf("postgres_patroni") + " $SKEP deploy --yes")
	s.awaitWrites()

	s.T.Logf("%s on %s loses its replicas, and then its power", old, machine)
	s.cutReplication(old, machine)
	s.Crash(machine)
	began := time.Now()
	s.awaitWrites()
	s.T.Logf("writes go on after %s", time.Since(began).Round(time.Second))
	s.checkWrites()

	s.T.Log("the machine returns, and its server becomes a replica")
	s.Boot(machine)
	s.awaitCluster()
	acknowledged := s.acknowledged()
	s.Eventually(func() error {
		rows, err := s.Try(lab.Hub, psql(old, "SELECT id FROM orders"))
		if err != nil {
			return err
		}
		return contains(rows, acknowledged)
	})
}

// task returns the task of a member of Patroni, such as patroni2.
func task(member string) string { return "postgres_patroni." + strings.TrimPrefix(member, "patroni") }

// psql returns the command that runs a statement on a member.
func psql(member, sql string) string {
	return fmt.Sprintf("docker exec %s psql -qAt -c %q", task(member), sql)
}

func (s swarm) machineOf(member string) string {
	s.T.Helper()
	const running = "docker service ps postgres_patroni --filter desired-state=running --format '{{.Node}}'"
	return strings.TrimSpace(s.Until(running + " --filter name=" + task(member)))
}

func (s swarm) imageOf(service string) string {
	s.T.Helper()
	return strings.TrimSpace(s.Until("docker service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' " + service))
}

// awaitCluster waits until Patroni has a primary, a synchronous standby and a further replica, and returns the primary.
func (s swarm) awaitCluster() (primary string) {
	s.T.Helper()
	s.Eventually(func() error {
		out, err := s.Try(lab.Hub, "docker exec postgres_patroni.1 curl -fsS http://127.0.0.1:8008/cluster")
		if err != nil {
			return err
		}
		var cluster struct {
			Members []struct{ Name, Role, State string }
		}
		if err := json.Unmarshal([]byte(out), &cluster); err != nil {
			return err
		}
		byRole := map[string]string{}
		for _, m := range cluster.Members {
			if m.State == "running" || m.State == "streaming" {
				byRole[m.Role] = m.Name
			}
		}
		primary = byRole["leader"]
		complete := primary != "" && byRole["sync_standby"] != "" && byRole["replica"] != ""
		return shellswarm.Check(complete, "the cluster is incomplete: "+out)
	})
	return primary
}

// cutReplication drops all that the primary sends to its replicas. It returns when a commit waits for them, or when
// further writes are acknowledged. Without the cut, even asynchronous replication would be too fast to lose a write.
func (s swarm) cutReplication(primary, machine string) {
	s.T.Helper()
	const replicas = "SELECT string_agg(host(client_addr), ',') FROM pg_stat_replication HAVING count(*) = 2"
	addresses := strings.TrimSpace(s.Until(psql(primary, replicas) + " | grep ."))
	s.In(machine, `export DOCKER_HOST=unix:///run/docker.sock
		namespace=$(docker inspect --format '{{.NetworkSettings.SandboxKey}}' $(docker ps -q --filter name=postgres_patroni))
		nsenter --net=$namespace nft 'table ip cut {
			chain out { type filter hook output priority 0; ip daddr { `+addresses+` } tcp sport 5432 drop; }
		}'`)
	before := len(s.acknowledged())
	s.Eventually(func() error {
		if len(s.acknowledged()) >= before+10 {
			return nil
		}
		_, err := s.Try(lab.Hub, psql(primary, "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")+" | grep .")
		return err
	})
}

// acknowledged returns the IDs of all writes that the client has logged.
func (s swarm) acknowledged() []string {
	s.T.Helper()
	log := s.Until("export DOCKER_HOST=" + s.engine(s.Manager) + "; docker logs $(docker ps -q --filter name=client_writer) 2>/dev/null")
	return regexp.MustCompile(`(?m)^[0-9a-f-]{36}$`).FindAllString(log, -1)
}

// engine returns the socket of a machine's own engine, which answers also while the managers elect a leader.
func (s swarm) engine(machine string) string {
	machines := s.Lab.Machines()
	return machines[slices.IndexFunc(machines, func(m lab.Machine) bool { return m.Name == machine })].Host()
}

// awaitWrites waits until ten more writes are acknowledged.
func (s swarm) awaitWrites() {
	s.T.Helper()
	want := len(s.acknowledged()) + 10
	s.Eventually(func() error {
		got := len(s.acknowledged())
		return shellswarm.Check(got >= want, fmt.Sprintf("%d writes are acknowledged, want %d", got, want))
	})
}

// checkWrites ends the test unless the database, as the client reaches it, has all acknowledged writes.
func (s swarm) checkWrites() {
	s.T.Helper()
	acknowledged := s.acknowledged()
	rows := s.Until(`docker exec client_writer.1 sh -c '
		PGPASSWORD=$(cat /run/secrets/postgres-password) psql -qAt -c "SELECT id FROM orders" "$DATABASE_URL"'`)
	s.Must(contains(rows, acknowledged))
	s.T.Logf("all %d acknowledged writes are there", len(acknowledged))
}

// contains returns an error unless the output of a query has all IDs.
func contains(rows string, ids []string) error {
	lost := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return strings.Contains(rows, id) })
	return shellswarm.Check(len(lost) == 0, fmt.Sprintf("%d of %d acknowledged writes are missing: %v", len(lost), len(ids), lost))
}
