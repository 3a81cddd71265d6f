package model

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/client"
)

// Kinds of lists. Except for changedContainers, they are types of Docker events.
const (
	containerKind     = "container"
	changedContainers = "changed containers"
	networkKind       = "network"
	volumeKind        = "volume"
)

const (
	// refreshInterval is the minimum time between reads of a list that no event has marked as stale. These
	// reads are needed because some fields, such as the age in a container's status, change without an event.
	refreshInterval = 30 * time.Second
	// maxChanged is the most containers that are requested by ID. Above it, all containers are listed.
	maxChanged = 100
)

// followInventory polls containers, networks and volumes. Networks are read at once; the others wait until the
// session is loaded, so that they do not delay the first view.
func (s *session) followInventory(ctx context.Context) error {
	networks := &list{kind: networkKind, read: s.readNetworks, costFactor: 40, idleInterval: refreshInterval}
	if err := networks.update(ctx); err != nil {
		return err
	}
	select {
	case <-s.loaded:
	case <-ctx.Done():
		return nil
	}
	return pollLists(ctx, s.inventory, s.withLatency(
		networks,
		&list{kind: containerKind, read: s.readContainers, costFactor: 40, idleInterval: refreshInterval},
		&list{kind: volumeKind, read: s.readVolumes, costFactor: 40, idleInterval: refreshInterval},
		&list{kind: changedContainers, read: s.readChanged, costFactor: 10, idleInterval: time.Hour},
	)...)
}

func (s *session) readNetworks(ctx context.Context) error {
	answer, err := s.api.NetworkList(ctx, client.NetworkListOptions{})
	if err == nil {
		s.update(func(c *cluster) { c.setNetworks(answer.Items) })
	}
	return err
}

func (s *session) readVolumes(ctx context.Context) error {
	answer, err := s.api.VolumeList(ctx, client.VolumeListOptions{})
	if err == nil {
		s.update(func(c *cluster) { c.setVolumes(answer.Items) })
	}
	return err
}

func (s *session) readContainers(ctx context.Context) error {
	answer, err := s.api.ContainerList(ctx, client.ContainerListOptions{All: true})
	if err == nil {
		s.update(func(c *cluster) { c.setContainers(answer.Items) })
	}
	return err
}

// readChanged reads the containers that events have marked as stale. It also reads those of the previous call
// again, because lists can lag behind events.
func (s *session) readChanged(ctx context.Context) error {
	changed := s.inventory.takeContainers()
	ids := slices.Concat(changed, s.recheck)
	s.recheck = changed
	slices.Sort(ids)
	ids = slices.Compact(ids)
	switch {
	case len(ids) == 0:
		return nil
	case len(ids) > maxChanged:
		s.inventory.mark(containerKind)
		return nil
	}
	answer, err := s.api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: make(client.Filters).Add("id", ids...)})
	if err == nil {
		s.update(func(c *cluster) { c.setContainers(answer.Items, ids...) })
	}
	return err
}
