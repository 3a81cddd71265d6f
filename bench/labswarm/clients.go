package labswarm

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// Manager returns the API of the first manager.
func (s *Swarm) Manager() *client.Client { return s.Nodes[0].API }

// Docker runs a docker command as Client does.
func (s *Swarm) Docker(ctx context.Context, args ...string) (string, error) {
	return s.Client(ctx, "docker", args...)
}

// RetryDocker runs a docker command until it succeeds.
func (s *Swarm) RetryDocker(ctx context.Context, args ...string) error {
	return scenario.Retry(ctx, func(ctx context.Context) error {
		_, err := s.Docker(ctx, args...)
		return err
	})
}

// Client runs a client of the first manager, and returns all that it prints. It runs in the lab's LAN: on the host,
// the addresses of the nodes and the registry belong to other machines.
func (s *Swarm) Client(ctx context.Context, program string, args ...string) (string, error) {
	cmd := s.Lab.Command(ctx, lab.Hub, program, args...)
	cmd.Env = append(cmd.Environ(), "DOCKER_CONFIG="+s.dir, "DOCKER_HOST="+s.Manager().DaemonHost())
	return process.Run(cmd)
}

// HTTP returns a client that connects from the lab's LAN. The scheme is http or https.
func (s *Swarm) HTTP(scheme string, to netip.AddrPort) *httpcall.Client {
	dial := func(ctx context.Context) (net.Conn, error) { return s.Lab.Dial(ctx, to) }
	return httpcall.New(scheme+"://"+to.String(), dial)
}

// At returns the address of a port of the node.
func (n *Node) At(port uint16) netip.AddrPort { return netip.AddrPortFrom(n.Addr, port) }

// AwaitTasks waits until that many tasks of the services run, or of all services if none is named.
func (s *Swarm) AwaitTasks(ctx context.Context, want int, services ...string) error {
	return scenario.Retry(ctx, func(context.Context) error {
		tasks, err := labtest.Tasks(s.Manager().DaemonHost(), services...)
		running := slices.DeleteFunc(slices.Clone(tasks), func(task labtest.Task) bool { return task.State != "running" })
		if err == nil && len(running) != want {
			return fmt.Errorf("the tasks are %+v, and %d are to run", tasks, want)
		}
		return err
	})
}

// StartContainer creates and starts a container.
func StartContainer(ctx context.Context, api *client.Client, options client.ContainerCreateOptions) error {
	created, err := api.ContainerCreate(ctx, options)
	if err == nil {
		_, err = api.ContainerStart(ctx, created.ID, client.ContainerStartOptions{})
	}
	return err
}

// OnEach calls do for all nodes concurrently, and returns the first error.
func OnEach(nodes []*Node, do func(*Node) error) error {
	var all errgroup.Group
	for _, n := range nodes {
		all.Go(func() error {
			if err := do(n); err != nil {
				return fmt.Errorf("%s: %w", n.Name, err)
			}
			return nil
		})
	}
	return all.Wait()
}
