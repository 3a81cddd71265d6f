// Package handover is the part of an import or a restore that runs on the manager with the request. It has the leader check
// the operation, lets its caller stage the data, hands the operation over to the leader, and waits for the result.
package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// leaderPatience is how long a request to the leader is repeated. That is enough for an election.
	leaderPatience = 30 * time.Second
	// stuckPatience is how long a caller waits while the leader cannot finish. That is enough for a restart of skep on a node.
	stuckPatience = time.Minute
	// resultTimeout limits the wait for the result. Most of it is for the grace periods of tasks.
	resultTimeout = time.Hour
	pollInterval  = 50 * time.Millisecond
)

// Node is the manager with the request. node.Node implements it.
type Node interface {
	CurrentView(context.Context) (*store.View, error)
	Volumes(context.Context) (skepv1.VolumesClient, error)
}

// Client carries out handovers.
type Client struct {
	Node    Node
	Engines localvolume.Imports
}

// ErrUnfinished is in the error of a handover that may have stopped services or replaced data, and has not ended.
var ErrUnfinished = errors.New("it has not finished")

// Check returns the refusal that Run would meet now, as far as the leader knows it without changing anything.
func (c Client) Check(ctx context.Context, h *localvolume.Handover) error {
	return c.send(ctx, skepv1.HandOverRequest_PLAN, h)
}

// Run makes the data that stage brings to the nodes the current data. stage gets the attempt h.ID. Run returns
// Handover.Older. Once stage has succeeded, the operation goes on even if ctx ends, or this manager fails.
//
// Unless the error has ErrUnfinished, the services and the data are as they were.
func (c Client) Run(ctx context.Context, h *localvolume.Handover, stage func() error) (older map[string]string, err error) {
	if err := c.send(ctx, skepv1.HandOverRequest_PREPARE, h); err != nil {
		return nil, err
	}
	if err := stage(); err != nil {
		c.discard(context.WithoutCancel(ctx), h)
		return nil, err
	}
	err = c.send(context.WithoutCancel(ctx), skepv1.HandOverRequest_START, h)
	if errdefs.IsUnavailable(err) {
		return nil, fmt.Errorf("%w, and may not have begun: %w; see skep volume ls", ErrUnfinished, err)
	}
	if err != nil {
		c.discard(context.WithoutCancel(ctx), h)
		return nil, err
	}
	return c.await(ctx, h.ID)
}

// send sends a handover to the leader, and does so again while there is none.
func (c Client) send(ctx context.Context, step skepv1.HandOverRequest_Step, h *localvolume.Handover) error {
	encoded, err := json.Marshal(h)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		err := c.sendOnce(ctx, &skepv1.HandOverRequest{Step: step, Handover: encoded})
		if !errdefs.IsUnavailable(err) || time.Since(began) > leaderPatience || backoff.Sleep(ctx, 10*pollInterval) != nil {
			return err
		}
	}
}

func (c Client) sendOnce(ctx context.Context, request *skepv1.HandOverRequest) error {
	leader, err := c.Node.Volumes(ctx)
	if err != nil {
		return err
	}
	_, err = leader.HandOver(ctx, request)
	switch answer := status.Convert(err); answer.Code() {
	case codes.OK:
		return nil
	case codes.InvalidArgument:
		return errdefs.ErrInvalidArgument.WithMessage(answer.Message())
	case codes.Aborted, codes.NotFound, codes.ResourceExhausted:
		return errdefs.ErrConflict.WithMessage(answer.Message())
	default: // the leader may have stored the handover
		return errdefs.ErrUnavailable.WithMessage(answer.Message())
	}
}

// discard frees the room of the data that was staged for nothing.
func (c Client) discard(ctx context.Context, h *localvolume.Handover) {
	for _, l := range h.Loads {
		var parts []localvolume.Part
		for _, name := range l.Names {
			parts = append(parts, localvolume.Part{Name: name})
		}
		_ = c.Engines.DiscardImport(ctx, l.Node.ID, h.ID, parts) // or else it expires
	}
}

// await returns the result of a handover that the leader has stored.
func (c Client) await(ctx context.Context, id string) (older map[string]string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, resultTimeout)
	defer cancel()
	lastProgress := time.Now()
	for backoff.Sleep(ctx, pollInterval) == nil {
		h, err := c.read(ctx, id)
		switch {
		case err != nil && time.Since(lastProgress) > stuckPatience:
			return nil, fmt.Errorf("%w as far as this manager knows: %w; see skep volume ls", ErrUnfinished, err)
		case err != nil:
		case h == nil:
			return nil, fmt.Errorf("%w as far as this manager knows; see skep volume ls", ErrUnfinished)
		case !h.Ended.IsZero():
			return h.Older, failureOf(h)
		case h.Error == "":
			lastProgress = time.Now()
		case time.Since(lastProgress) > stuckPatience:
			return nil, fmt.Errorf("%w: %s. Nothing is lost, and its services wait; %s", ErrUnfinished, h.Error, records.StuckRemedy(h))
		}
	}
	return nil, fmt.Errorf("%w yet, and goes on; see skep volume ls", ErrUnfinished)
}

// read returns a handover from a state that the leader has just confirmed, or nil.
func (c Client) read(ctx context.Context, id string) (*localvolume.Handover, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderPatience)
	defer cancel()
	view, err := c.Node.CurrentView(ctx)
	if err != nil {
		return nil, err
	}
	return records.HandoverOf(view, id), nil
}

// failureOf returns the error of a handover that has ended, or nil.
func failureOf(h *localvolume.Handover) error {
	if h.Error == "" {
		return nil
	}
	if h.Phase == localvolume.Installing && len(h.Loads) > 0 {
		return fmt.Errorf("%w, and a part of the data may be replaced: %s", ErrUnfinished, h.Error)
	}
	return errdefs.ErrConflict.WithMessage(h.Error)
}
