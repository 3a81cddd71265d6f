// Package imagekeeper keeps each image of a service or a job that is in no registry on two nodes. Otherwise it would be lost with
// the machine that has built it. It runs only on the leader.
package imagekeeper

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// checkInterval is the time between two looks at the images. Nodes gain and lose them without a change of the store.
	checkInterval = 2 * time.Second
	// copyTimeout limits one copy.
	copyTimeout = 30 * time.Minute
	// After an attempt, a node is not asked for the same image for restFactor times as long as the attempt took, and at
	// least for minRest.
	restFactor = 10
	minRest    = time.Minute
)

// Keeper copies the images. All fields are required.
type Keeper struct {
	Store   *store.Store
	Engines Engines
	Logger  *slog.Logger
}

// Engines is a part of localvolume.Engines.
type Engines interface {
	ImageHolders(s *swarmv1.Service) (nodeIDs []string)
	ProvideImage(ctx context.Context, nodeID string, s *swarmv1.Service) error
}

// attempt identifies the copy of an image to a node.
type attempt struct{ imageID, nodeID string }

// Run works until ctx is done, and then returns nil.
func (k Keeper) Run(ctx context.Context) error {
	restsUntil := map[attempt]time.Time{}
	for backoff.Sleep(ctx, checkInterval) == nil {
		maps.DeleteFunc(restsUntil, func(_ attempt, until time.Time) bool { return time.Now().After(until) })
		for s := range k.Store.View().Services.All() {
			if extension.IsUnpublished(s.GetSpec().GetTask().GetContainer()) && !skeplabel.IsOneOff(s) {
				panics.Run(ctx, "keep an image", s.GetSpec().GetAnnotations().GetName(), func(ctx context.Context) { k.keep(ctx, s, restsUntil) })
			}
		}
	}
	return nil
}

// keep copies the image of a service to one more node if only one has it.
func (k Keeper) keep(ctx context.Context, s *swarmv1.Service, restsUntil map[attempt]time.Time) {
	view := k.Store.View()
	holders := slices.DeleteFunc(k.Engines.ImageHolders(s), func(id string) bool { return tasks.NodeDown(view.Nodes.Get(id)) })
	if len(holders) != 1 || isFetching(view, s) {
		return
	}
	image := extension.ResolvedImage(s.GetSpec().GetTask().GetContainer())
	for _, n := range targets(view, s, view.Nodes.Get(holders[0])) {
		key := attempt{image.GetIds()[0], n.GetId()}
		if !restsUntil[key].IsZero() {
			continue
		}
		began := time.Now()
		err := k.copy(ctx, n, s)
		// A success needs a rest too: in another kind of image store, the copy has another ID, and does not count.
		restsUntil[key] = time.Now().Add(max(minRest, restFactor*time.Since(began)))
		if err != nil && ctx.Err() == nil {
			k.Logger.Warn("cannot copy an image that is in no registry to a second node; retrying",
				"service", s.GetSpec().GetAnnotations().GetName(), "node", n.GetDescription().GetHostname(), "err", err)
		}
		return
	}
}

func (k Keeper) copy(ctx context.Context, n *swarmv1.Node, s *swarmv1.Service) error {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	return k.Engines.ProvideImage(ctx, n.GetId(), s)
}

// isFetching reports whether a task of a service is getting the image, which may put it on a second node.
func isFetching(view *store.View, s *swarmv1.Service) bool {
	for t := range view.Tasks.ByService(s.GetId()) {
		if tasks.Wanted(t) && tasks.Occupies(t) && !tasks.Prepared(t) && !tasks.NodeDown(view.Nodes.Get(t.GetNodeId())) {
			return true
		}
	}
	return false
}

// targets returns the nodes that may get a copy from a holder, the best first. An image may have secrets, so it goes only to
// the nodes that may run its service, and to managers.
func targets(view *store.View, s *swarmv1.Service, holder *swarmv1.Node) []*swarmv1.Node {
	nodes := slices.DeleteFunc(slices.Collect(view.Nodes.All()), func(n *swarmv1.Node) bool {
		d := n.GetDescription()
		isUp := n.GetStatus().GetState() == swarmv1.NodeStatus_READY && extension.ShutdownOf(n) == extension.NoShutdown
		canTake := extension.CapabilitiesOf(d).EngineAPI == "full" && extension.DiskOf(d) == extension.DiskOK &&
			proto.Equal(d.GetPlatform(), holder.GetDescription().GetPlatform())
		isTrusted := tasks.NodeSuits(n, s) || n.GetRole() == swarmv1.NodeRole_MANAGER
		return n == holder || !isUp || !canTake || !isTrusted
	})
	// The hostnames after the holder's come first, so that the images of different builders go to different nodes.
	from := holder.GetDescription().GetHostname()
	slices.SortStableFunc(nodes, func(a, b *swarmv1.Node) int {
		x := a.GetDescription().GetHostname()
		y := b.GetDescription().GetHostname()
		return cmp.Or(lists.CompareBools(!tasks.NodeSuits(a, s), !tasks.NodeSuits(b, s)), lists.CompareBools(x < from, y < from), cmp.Compare(x, y))
	})
	return nodes
}
