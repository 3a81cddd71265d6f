package services

import (
	"cmp"
	"context"
	"errors"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/scenario"
)

// startsAtATime is how many containers each of the engines alone starts concurrently. That is fastest.
const startsAtATime = 2

// measureEngines starts the same containers without an orchestrator.
func (t *turn) measureEngines(ctx context.Context) error {
	wanted := map[row]service{
		create30: {replicas: 30}, create100: {replicas: 100}, withNetwork: {replicas: 100, published: true},
	}
	for _, r := range []row{create100, withNetwork, create30} { // in the order of measureCluster
		if !t.wants(r) {
			continue
		}
		if err := awaitQuiet(ctx); err != nil {
			return err
		}
		if err := t.measure(r, func() error { return startContainers(ctx, t.swarm.Nodes, wanted[r]) }); err != nil {
			return err
		}
		if err := t.resetEngines(ctx); err != nil {
			return inRow(r, err)
		}
	}
	if t.wants(withNetwork) {
		t.results.note("In the row with a network, the engines alone have a bridge each, and a port for each container.")
	}
	if !t.wants(ps) {
		return nil
	}
	t.results.note("For docker ps, one engine alone has all containers.")
	if err := startContainers(ctx, t.swarm.Nodes[:1], wanted[create100]); err != nil {
		return inRow(ps, err)
	}
	return t.list(ctx, t.swarm.Nodes[0].Engine.DaemonHost())
}

// startContainers starts an equal share of the replicas on the engine of each node.
func startContainers(ctx context.Context, nodes []*labswarm.Node, want service) error {
	return labswarm.OnEach(nodes, func(n *labswarm.Node) error {
		engine := n.Engine
		options := client.ContainerCreateOptions{
			Config: &container.Config{Image: labswarm.Image, Entrypoint: []string{labswarm.Program}, Cmd: []string{"serve"}},
		}
		if want.published {
			if _, err := engine.NetworkCreate(ctx, networkName, client.NetworkCreateOptions{Driver: "bridge"}); err != nil {
				return err
			}
			port, _ := network.PortFrom(targetPort, network.TCP)
			options.Config.ExposedPorts = network.PortSet{port: {}}
			options.HostConfig = &container.HostConfig{NetworkMode: networkName, PortBindings: network.PortMap{port: {{}}}}
		}
		var starts errgroup.Group
		starts.SetLimit(startsAtATime)
		for range want.replicas / len(nodes) {
			starts.Go(func() error { return labswarm.StartContainer(ctx, engine, options) })
		}
		return starts.Wait()
	})
}

// onEachEngine calls do for all engines concurrently.
func (b *bench) onEachEngine(ctx context.Context, do func(context.Context, *client.Client) error) error {
	return labswarm.OnEach(b.swarm.Nodes, func(n *labswarm.Node) error { return do(ctx, n.Engine) })
}

// resetEngines makes the engines leave their swarm, and removes their containers and networks.
func (b *bench) resetEngines(ctx context.Context) error {
	return b.onEachEngine(ctx, func(ctx context.Context, engine *client.Client) error {
		_, _ = engine.SwarmLeave(ctx, client.SwarmLeaveOptions{Force: true}) // fails if it is in none
		if err := scenario.Retry(ctx, func(ctx context.Context) error {
			list, err := engine.ContainerList(ctx, client.ContainerListOptions{All: true})
			for _, c := range list.Items {
				_, _ = engine.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{Force: true}) // see the next list
			}
			return cmp.Or(err, checkEmpty(list))
		}); err != nil {
			return err
		}
		_, err := engine.NetworkPrune(ctx, client.NetworkPruneOptions{})
		return err
	})
}

func checkEmpty(list client.ContainerListResult) error {
	if len(list.Items) > 0 {
		return errors.New("the engine still has containers")
	}
	return nil
}

func awaitNoContainers(ctx context.Context, engine *client.Client) error {
	return scenario.Retry(ctx, func(ctx context.Context) error {
		list, err := engine.ContainerList(ctx, client.ContainerListOptions{All: true, Limit: 1})
		return cmp.Or(err, checkEmpty(list))
	})
}
