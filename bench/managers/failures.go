package managers

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/backoff"
)

// lose stops every twentieth node.
func (l *load) lose(ctx context.Context) error {
	number := max(1, l.nodes/20)
	if number == l.nodes {
		return errors.New("there must be nodes left: have two at least")
	}
	l.fleet.starts.reset()
	for _, name := range l.names {
		l.fleet.starts.markRequested(name)
	}
	began := time.Now()
	ids, tasks := l.fleet.cutPower(number)
	if err := l.awaitStarts(ctx, tasks); err != nil {
		return err
	}
	l.recordTime(fmt.Sprintf("%d nodes lost → their tasks run elsewhere", number), time.Since(began))
	var noticed time.Duration
	for _, id := range ids {
		if err := until(ctx, 50*time.Millisecond, func(ctx context.Context) error {
			is, err := l.api().NodeInspect(ctx, id, client.NodeInspectOptions{})
			if err == nil && is.Node.Status.State != swarm.NodeStateDown {
				err = fmt.Errorf("node %s is %s", id, is.Node.Status.State)
			}
			noticed = max(noticed, is.Node.UpdatedAt.Sub(began))
			return err
		}); err != nil {
			return err
		}
	}
	l.recordTime(fmt.Sprintf("%d nodes lost → the last one is down", number), noticed)
	return nil
}

// reset breaks the connections of all nodes at once, as a firewall does that restarts. A node has
// recovered when it runs its task of a new global service.
func (l *load) reset(ctx context.Context) error {
	spec := service(label+"-global", 1)
	spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	l.fleet.starts.reset()
	for _, name := range l.names {
		l.fleet.starts.markRequested(name)
	}
	before, err := l.readCounters()
	if err != nil {
		return err
	}
	began, dials := time.Now(), l.fleet.dials()
	nodes := l.fleet.resetConnections()
	if _, err := l.api().ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec}); err != nil {
		return err
	}
	l.names = append(l.names, spec.Name)
	l.started += nodes
	if err := untilSparingly(ctx, l.allRun); err != nil {
		return err
	}
	l.recordTime("all connections reset → a new task runs on every node", time.Since(began))
	l.record("attempts to connect meanwhile, for each node", float64(l.fleet.dials()-dials)/float64(nodes), "", false)
	l.record("other tasks that were replaced meanwhile", float64(l.fleet.starts.count()), "", false)
	// Streams of networks wait up to a second before they connect again, and tasks do not wait for them.
	if err := backoff.Sleep(ctx, 5*time.Second); err != nil {
		return err
	}
	after, err := l.readCounters()
	if err != nil {
		return err
	}
	l.recordTime("processor time of managers until 5 s later", after.managers-before.managers)
	l.record("on the wire until then, for each node", float64(after.traffic-before.traffic)/float64(nodes)/1024, "KiB", false)
	return nil
}

// kill kills the leader and waits until another manager accepts a write.
func (l *load) kill(ctx context.Context) error {
	if len(l.managers) < 3 {
		return errors.New("a swarm lives on without its leader only if it has three managers: name them all with -H")
	}
	leader, err := l.leader(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := syscall.Kill(leader.pid, syscall.SIGKILL); err != nil {
		return fmt.Errorf("kill the leader: %w", err)
	}
	leader.dead = true
	name := fmt.Sprint(label, "-", began.UnixNano())
	err = until(ctx, 10*time.Millisecond, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, err := l.api().ConfigCreate(ctx, client.ConfigCreateOptions{Spec: config(name)})
		if errdefs.IsConflict(err) || errdefs.IsAlreadyExists(err) {
			return nil // an earlier attempt succeeded, but its response was lost
		}
		return err
	})
	if err != nil {
		return err
	}
	l.recordTime("the leader killed → a write is accepted", time.Since(began))
	_, err = l.api().ConfigRemove(ctx, name, client.ConfigRemoveOptions{})
	return err
}

func (l *load) leader(ctx context.Context) (*manager, error) {
	list, err := l.api().NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	for _, n := range list.Items {
		if n.ManagerStatus == nil || !n.ManagerStatus.Leader {
			continue
		}
		for _, m := range l.managers {
			if m.id == n.ID {
				return m, nil
			}
		}
	}
	return nil, errors.New("the leader is not among the managers in -H")
}
