package labswarm

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/moby/moby/client"
	"github.com/prometheus/procfs"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/internal/lab/labtest"
)

// StartDaemon starts a program on a machine, or in the LAN. It runs until StopDaemons, or the end of the swarm.
func (s *Swarm) StartDaemon(machine, program string, args ...string) (*process.Process, error) {
	cmd := s.Lab.Command(context.Background(), machine, program, args...)
	cmd.Env = append(cmd.Environ(), s.cfg.DaemonEnv...)
	daemon, err := process.Start(cmd, s.dir)
	if err == nil {
		s.daemons = append(s.daemons, daemon)
	}
	return daemon, err
}

// StartServer starts a helper of this program as a daemon, and waits until the helper prints "serving".
func (s *Swarm) StartServer(ctx context.Context, on *Node, args ...string) error {
	server, err := s.StartDaemon(on.Name, s.env.Self, args...)
	if err == nil {
		_, err = server.AwaitLine(ctx, "serving")
	}
	return err
}

// StopDaemons stops skep and all other daemons but the engines, and removes the nodes' state.
func (s *Swarm) StopDaemons() error {
	var stopping sync.WaitGroup
	for _, daemon := range s.daemons {
		stopping.Go(daemon.Stop)
	}
	stopping.Wait()
	s.daemons = nil
	return OnEach(s.Nodes, func(n *Node) error {
		if err := n.Daemon.Terminate(); err != nil {
			return err
		}
		return os.RemoveAll(n.StateDir)
	})
}

// PID returns the process that serves an API on a unix socket.
func PID(api *client.Client) (int, error) {
	return labtest.ServerOf(strings.TrimPrefix(api.DaemonHost(), "unix://"))
}

// Usage returns the usage of the process that serves an API on a unix socket.
func Usage(api *client.Client) (process.Usage, error) {
	pid, err := PID(api)
	if err != nil {
		return process.Usage{}, err
	}
	return process.UsageOf(pid)
}

// Process is a process of a machine, outside its containers.
type Process struct {
	procfs.Proc
	process.Usage
	Node int // an index of Swarm.Nodes
}

// Processes returns the processes in the PID namespaces of the engines, by PID. Containers have their own namespaces.
func (s *Swarm) Processes() (map[int]Process, error) {
	machines, err := s.Lab.Status()
	if err != nil {
		return nil, err
	}
	namespaceOf := func(pid int) (string, error) { return os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid)) }
	nodes := map[string]int{}
	for i, m := range machines {
		if namespace, err := namespaceOf(m.PID); err == nil { // else the machine is off
			nodes[namespace] = i
		}
	}
	all, err := procfs.AllProcs()
	found := map[int]Process{}
	for _, p := range all { // errors mean that the process has ended meanwhile
		namespace, _ := namespaceOf(p.PID)
		if node, inLab := nodes[namespace]; inLab {
			if usage, err := process.UsageOf(p.PID); err == nil {
				found[p.PID] = Process{p, usage, node}
			}
		}
	}
	return found, err
}
