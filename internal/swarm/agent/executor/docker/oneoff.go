package docker

import (
	"context"
	"errors"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/oneoff"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// checkOneOff returns an error if a prepared one-off would run its image's command on data that replicas may write to.
// The managers do not know that command.
func (e *Executor) checkOneOff(ctx context.Context, t *swarmv1.Task) error {
	service := t.GetServiceAnnotations()
	if skeplabel.OneOffDataOf(service) != skeplabel.DataShared {
		return nil
	}
	c, err := e.find(ctx, t)
	if err != nil || c == nil {
		return err // a container that was pruned is prepared again
	}
	image, err := e.inspectImage(ctx, c.Image)
	if err != nil {
		return err
	}
	if image == nil || image.Config == nil {
		return nil
	}
	for _, own := range [][]string{image.Config.Cmd, slices.Concat(image.Config.Entrypoint, image.Config.Cmd)} {
		if oneoff.Repeats(c.Config.Entrypoint, c.Config.Cmd, own) {
			return errors.New(oneoff.OwnCommandMessage(skeplabel.OneOffOf(service)))
		}
	}
	return nil
}
