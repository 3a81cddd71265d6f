//go:build linux

package upgrade_test

import (
	"crypto/tls"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// TestUpgrade_keepsReplicasWithTheirData upgrades a swarm with volumes, which restarts no task. Afterwards their
// replicas must wait for a node that is cut off, and find their data after a scale to zero.
func TestUpgrade_keepsReplicasWithTheirData(t *testing.T) {
	t.Parallel()
	fromEachRelease(t, anyRelease, func(t *testing.T, c *testCluster) { testVolumes(t, &swarm{testCluster: c}) })
}

func testVolumes(t *testing.T, s *swarm) {
	s.start(t)
	s.createWithData(t, "db", "db", 1)
	s.createWithData(t, "shard", "shard-{{.Task.Slot}}", 3)
	s.createWithData(t, "idle", "idle", 1)
	all := []string{"db", "shard", "idle"}
	homes := s.places(t, 5, all...)
	// Only the engines know where this volume is: a service without replicas has no tasks.
	s.docker(t, s.nodes[0].host, "service", "scale", "--detach", "idle=0")
	s.createWithData(t, "several", "several", 3)
	// Releases before 0.3.0 place a reader away from the data, too. An upgrade must leave it there.
	place := "node.hostname=="
	version := s.skep(t, s.nodes[0].Name, s.released, "version")
	if strings.Contains(version, "0.1.0") || strings.Contains(version, "0.2.0") {
		place = "node.hostname!="
	}
	s.docker(t, s.nodes[0].host, "service", "create", "--detach", "--no-resolve-image", "--name", "reader",
		"--constraint", place+homes["db.1"], "--mount", "src=db,dst=/data,ro", image, "tiny", "sleep")
	s.places(t, 1, "reader")
	before := s.waitForContainers(t, 8)
	oldBackup := s.backup(t, s.released)
	for _, n := range s.leaderLast(t) {
		replace(t, n.Process, s.new)
		s.waitForFiles(t, n, "db.1", "db.1", "/data/owner")
	}
	s.waitForRecord(t, "db", homes["db.1"])
	s.waitForRecord(t, "several", s.places(t, 3, "several")["several.1"])
	s.waitForToken(t, "db")
	s.places(t, 8, "db", "shard", "several", "reader")
	if now := s.containers(t); !maps.Equal(now, before) {
		t.Errorf("containers were\n%v\nand are\n%v", before, now)
	}
	s.docker(t, s.nodes[0].host, "service", "rm", "several", "reader")
	s.docker(t, s.nodes[0].host, "service", "scale", "--detach", "idle=1")
	check := func() {
		t.Helper()
		if now := s.places(t, len(homes), all...); !maps.Equal(now, homes) {
			t.Fatalf("replicas run on %v, and have their data on %v", now, homes)
		}
		for replica := range homes {
			s.waitForFiles(t, s.nodes[0], replica, replica, "/data/owner")
		}
	}
	check()

	if s.nodes[0].Name == homes["db.1"] {
		slices.Reverse(s.nodes) // commands go to the first node
	}
	s.cutUntilReplicaWaits(t, homes["db.1"], "waits for the volume db on "+homes["db.1"])
	check()

	s.docker(t, s.nodes[0].host, "service", "scale", "--detach", "db=0", "shard=0", "idle=0")
	s.waitForContainers(t, 0)
	s.docker(t, s.nodes[0].host, "service", "scale", "--detach", "shard=3", "idle=1", "db=1")
	check()
	s.restoreAtHome(t, oldBackup, homes["db.1"])
}

// restoreAtHome restores a backup on the machine with the volume db. That is a new node, and must find the data.
func (s *swarm) restoreAtHome(t *testing.T, file, home string) {
	t.Helper()
	for _, n := range s.nodes {
		n.Stop(t)
	}
	s.nodes = slices.DeleteFunc(s.nodes, func(n *node) bool { return n.Name != home })
	n, dir := s.nodes[0], file+".restored"
	s.skep(t, home, s.new, "restore", "--state-dir", dir, "--key-file", s.key, "--advertise-addr", n.Addr.String(), file)
	s.process(t, home, "restored", s.new, "daemon", "--state-dir", dir, "-H", n.host).Start(t)
	s.waitForRecord(t, "db", home)
	// The former nodes would be down only after their long period of heartbeats. The home stays silent the longest.
	const former = "{{if not .Self}}{{if %s .Hostname %q}}{{.ID}}{{end}}{{end}}"
	for _, comparison := range []string{"ne", "eq"} {
		ids := strings.Fields(s.docker(t, n.host, "node", "ls", "--format", fmt.Sprintf(former, comparison, home)))
		s.docker(t, n.host, append([]string{"node", "rm", "--force"}, ids...)...)
	}
	if strings.Contains(s.skep(t, home, s.released, "version"), "0.1.0") { // its backups have no records
		s.skep(t, home, s.new, "volume", "use", "--yes", "--host", n.host, "db", home)
	}
	s.docker(t, n.host, "service", "update", "--detach", "--no-resolve-image", "--secret-add", s.newSecret(t), "db")
	s.waitForFiles(t, n, "db.1", "db.1\nsecret-1", "/data/owner", "/run/secrets/secret-1")
}

// waitForToken waits until the stored record of a volume has a token, which no command shows.
func (s *swarm) waitForToken(t *testing.T, volume string) {
	t.Helper()
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}
	conn, err := rpc.Dial("unix:"+filepath.Join(s.dir, s.nodes[0].Name, "control.sock"), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	filters := &swarmv1.ListResourcesRequest_Filters{Names: []string{localvolume.ResourceName(volume)}}
	request := &swarmv1.ListResourcesRequest{Filters: filters}
	labtest.Eventually(t, waitTimeout, func() error {
		list, err := swarmv1.NewControlClient(conn).ListResources(t.Context(), request)
		if all := list.GetResources(); err == nil && (len(all) != 1 || localvolume.Decode(all[0]).Token == "") {
			err = fmt.Errorf("the records are %v, want one with a token", all)
		}
		return err
	})
}

// createWithData creates a service with a volume, into which each replica writes its name.
func (s *swarm) createWithData(t *testing.T, service, volume string, replicas int) {
	t.Helper()
	s.docker(t, s.nodes[0].host, "service", "create", "--detach", "--no-resolve-image", "--name", service,
		"--replicas", fmt.Sprint(replicas), "--restart-delay", "200ms", "--mount", "src="+volume+",dst=/data",
		image, "tiny", "sleep")
	for replica := range s.places(t, replicas, service) {
		s.write(t, replica, "/data/owner", replica)
	}
}

// places waits until services have a number of running replicas. It returns their nodes, by names like "db.1".
func (s *swarm) places(t *testing.T, replicas int, services ...string) map[string]string {
	t.Helper()
	nodes := map[string]string{}
	labtest.Eventually(t, waitTimeout, func() error {
		tasks, err := labtest.Tasks(s.nodes[0].host, services...)
		clear(nodes)
		for _, task := range tasks {
			if task.State == "running" {
				nodes[task.Name[:strings.LastIndex(task.Name, ".")]] = task.Node
			}
		}
		if err == nil && len(nodes) != replicas {
			err = fmt.Errorf("the tasks are %v, want %d that run", tasks, replicas)
		}
		return err
	})
	return nodes
}

// waitForContainers waits until the engines have a number of containers, and returns them.
func (s *swarm) waitForContainers(t *testing.T, count int) map[string]container {
	t.Helper()
	var all map[string]container
	labtest.Eventually(t, waitTimeout, func() error {
		all = s.containers(t)
		if len(all) != count {
			return fmt.Errorf("the containers are %v, want %d", all, count)
		}
		return nil
	})
	return all
}

// waitForRecord waits until the managers have found the current data of a volume on a node.
func (s *swarm) waitForRecord(t *testing.T, volume, node string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		var all []volumestatus.Volume
		err := labtest.Get(s.nodes[0].host, volumestatus.Path+"?size=false", &all)
		found := slices.ContainsFunc(all, func(v volumestatus.Volume) bool {
			return v.Name == volume && v.State == localvolume.Placed && v.Current.Node.Hostname == node
		})
		if err == nil && !found {
			err = fmt.Errorf("the volumes are %+v, want %s on %s", all, volume, node)
		}
		return err
	})
}

// cutUntilReplicaWaits disconnects a node until docker service ps shows a reason for the service db.
func (s *swarm) cutUntilReplicaWaits(t *testing.T, node, reason string) {
	t.Helper()
	s.docker(t, s.nodes[0].host, "swarm", "update", "--dispatcher-heartbeat=0s") // the default
	if err := s.lab.Cut(t.Context(), node); err != nil {
		t.Fatal(err)
	}
	// The node may still have the long period of heartbeats.
	labtest.Eventually(t, 2*waitTimeout, func() error {
		got, err := s.tryDocker(s.nodes[0].host, "service", "ps", "--no-trunc", "db")
		if err == nil && !strings.Contains(got, reason) {
			err = fmt.Errorf("docker service ps shows\n%s", got)
		}
		return err
	})
	if err := s.lab.Reconnect(t.Context(), node); err != nil {
		t.Fatal(err)
	}
}
