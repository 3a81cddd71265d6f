package services

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

// nomadCluster is Nomad with its Docker driver. The managers' machines are both servers and clients.
type nomadCluster struct {
	machines []*labswarm.Node
	agents   []*httpcall.Client // of the machines
	images   []string           // of the job, by its version
}

// nomadConfig is the configuration of an agent. It contacts nothing but the other machines: there are no
// update checks, no probes for clouds, and no Consul or Vault. As with the other systems, images stay and logs
// are left to the engine; by default, Nomad would run two more processes for each task.
const nomadConfig = `
name      = %[1]q
data_dir  = %[2]q
bind_addr = %[3]q
log_level = "WARN"

disable_update_check        = true
disable_anonymous_signature = true

consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}

server {
  enabled          = %[4]t
  bootstrap_expect = %[5]d
  server_join {
    retry_join     = [%[6]q]
    retry_interval = "200ms"
  }
}

client {
  enabled           = true
  servers           = [%[6]q]
  network_interface = "eth0"
  cpu_total_compute = 10000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    "driver.allowlist"     = "docker"
  }
}

plugin "docker" {
  config {
    endpoint               = "unix:///run/docker.sock"
    disable_log_collection = true
    gc {
      image = false
    }
  }
}
`

func (t *turn) startNomad(ctx context.Context) (*nomadCluster, error) {
	t.results.note("Nomad runs without its collection of logs, which takes two more processes for each task.")
	t.cgroups = unusedNomadCgroups()
	n := &nomadCluster{machines: t.swarm.Nodes}
	for i, m := range t.swarm.Nodes {
		file, data := filepath.Join(t.Dir, m.Name+".hcl"), filepath.Join(m.StateDir, "data")
		config := fmt.Sprintf(nomadConfig, m.Name, data, m.Addr, i < managers, managers, t.swarm.Nodes[0].Addr)
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			return nil, err
		}
		if _, err := t.swarm.StartDaemon(m.Name, t.nomadExe, "agent", "-config", file); err != nil {
			return nil, err
		}
		n.agents = append(n.agents, t.swarm.HTTP("http", m.At(4646)))
	}
	return n, scenario.Retry(ctx, func(ctx context.Context) error {
		var nodes []struct {
			Status  string
			Drivers map[string]struct{ Healthy bool }
		}
		err := n.call(ctx, 0, http.MethodGet, "nodes", nil, &nodes)
		ready := 0
		for _, node := range nodes {
			if node.Status == "ready" && node.Drivers["docker"].Healthy {
				ready++
			}
		}
		if err == nil && ready != machines {
			return fmt.Errorf("%d of %d nodes are ready", ready, machines)
		}
		return err
	})
}

// unusedNomadCgroups returns the cgroups that Nomad makes on the host and leaves behind, except those that
// exist already.
func unusedNomadCgroups() []string {
	dirs := []string{"/sys/fs/cgroup/nomad.slice"}
	for _, controller := range []string{"cpu", "cpuset", "freezer", "memory"} { // of cgroup v1
		dirs = append(dirs, filepath.Join("/sys/fs/cgroup", controller, "nomad"))
	}
	return slices.DeleteFunc(dirs, func(dir string) bool {
		_, err := os.Stat(dir)
		return err == nil
	})
}

// removeCgroup removes a cgroup without processes, and those below it. It need not exist.
func removeCgroup(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		if entry.IsDir() {
			err = errors.Join(err, removeCgroup(filepath.Join(dir, entry.Name())))
		}
	}
	return errors.Join(err, os.Remove(dir))
}

// nomadJob returns the job of the service. As in a swarm, its tasks are spread over the machines, and an
// update goes on as soon as the new ones run. Nomad has no tasks without a limit of memory.
func nomadJob(want service) any {
	type object = map[string]any
	return object{"Job": object{
		"ID": serviceName, "Type": "service",
		"TaskGroups": []object{{
			"Name": serviceName, "Count": want.replicas,
			"Spreads":       []object{{"Attribute": "${node.unique.id}", "Weight": 100}},
			"EphemeralDisk": object{"SizeMB": 10},
			"Update": object{
				"MaxParallel": updateParallelism, "HealthCheck": "task_states", "MinHealthyTime": time.Duration(0),
			},
			"Tasks": []object{{
				"Name": serviceName, "Driver": "docker",
				"Config":    object{"image": want.image, "entrypoint": []string{labswarm.Program}, "args": []string{"serve"}},
				"Resources": object{"CPU": 100, "MemoryMB": 64},
				"LogConfig": object{"Disabled": true, "MaxFiles": 1, "MaxFileSizeMB": 1},
			}},
		}},
	}}
}

func (n *nomadCluster) create(ctx context.Context, want service) error {
	n.images = nil
	return n.change(ctx, 0, want)
}

func (n *nomadCluster) change(ctx context.Context, manager int, want service) error {
	err := n.call(ctx, manager, http.MethodPost, "jobs", nomadJob(want), nil)
	if err == nil {
		n.images = append(n.images, want.image)
	}
	return err
}

func (n *nomadCluster) remove(ctx context.Context) error {
	return n.call(ctx, 0, http.MethodDelete, "job/"+serviceName+"?purge=true", nil, nil)
}

func (n *nomadCluster) countRunning(ctx context.Context) (int, error) {
	var job struct {
		Summary map[string]struct{ Running int }
	}
	err := n.call(ctx, 0, http.MethodGet, "job/"+serviceName+"/summary", nil, &job)
	return job.Summary[serviceName].Running, err
}

func (n *nomadCluster) listRunning(ctx context.Context, manager int) ([]task, error) {
	var allocations []struct {
		NodeName, ClientStatus, DesiredStatus string
		JobVersion                            int
	}
	err := n.call(ctx, manager, http.MethodGet, "job/"+serviceName+"/allocations", nil, &allocations)
	var running []task
	for _, a := range allocations {
		if a.ClientStatus == "running" && a.DesiredStatus == "run" && a.JobVersion < len(n.images) {
			running = append(running, task{machine: a.NodeName, image: n.images[a.JobVersion]})
		}
	}
	return running, err
}

func (n *nomadCluster) leader(ctx context.Context) (string, error) {
	var leader netip.AddrPort
	if err := n.call(ctx, 0, http.MethodGet, "status/leader", nil, &leader); err != nil {
		return "", err
	}
	for _, m := range n.machines {
		if m.Addr == leader.Addr() {
			return m.Name, nil
		}
	}
	return "", errors.New("there is no leader")
}

func (n *nomadCluster) call(ctx context.Context, manager int, method, path string, in, out any) error {
	return n.agents[manager].JSON(ctx, method, "/v1/"+path, in, out)
}
