package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file simulates the images that are in no registry. A node gets one only from another node.

// build makes a spec use a new image that only one node has.
func (w *simulatedSwarm) build(spec *swarmv1.ServiceSpec, on *node) {
	name := lasting + ":" + spec.GetAnnotations().GetName()
	c := spec.GetTask().GetContainer()
	c.Image = name
	c.PullOptions = &swarmv1.ContainerSpec_PullOptions{Resolved: &swarmv1.ResolvedImage{Name: name, Ids: []string{"sha256:" + name}}}
	w.transcript.logf("%s builds %s", on.id, name)
	w.storage.mu.Lock()
	defer w.storage.mu.Unlock()
	w.storage.disks[on.id].images[name] = true
}

// bringImage gives a node an image, unless that is only on nodes that are off. s.mu is held.
func (s *storage) bringImage(node, name string) error {
	isBuilt := false
	for _, d := range s.disks {
		if d.images[name] && d.online {
			s.disks[node].images[name] = true
			return nil
		}
		isBuilt = isBuilt || d.images[name]
	}
	if isBuilt {
		return fmt.Errorf("no node has the image %s", name)
	}
	return nil
}

func (e *volumeEngines) ProvideImage(ctx context.Context, node string, s *swarmv1.Service) error {
	name := imageOf(s.GetSpec().GetTask())
	_, err := call(ctx, e, node, 0, func(d *disk) (any, error) {
		if e.refusesImages && !d.images[name] && strings.HasSuffix(name, s.GetSpec().GetAnnotations().GetName()) {
			return nil, fmt.Errorf("%s cannot load the image %s", node, name)
		}
		return nil, e.bringImage(node, name)
	})
	return err
}

func (e *volumeEngines) ImageHolders(s *swarmv1.Service) (nodes []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for node, d := range e.disks {
		if e.cache[node].Answers && d.images[imageOf(s.GetSpec().GetTask())] {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}
