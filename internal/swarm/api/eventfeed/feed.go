// Package eventfeed turns the changes of a swarm into Docker's events, keeps the recent ones, and sends them to
// listeners. Package engineproxy merges them with the events of engines.
package eventfeed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
)

const (
	// maxPastEvents is how many past events are kept for clients that request them; engines
	// keep as many.
	maxPastEvents = 256
	// listenerQueue is how many events are queued for a slow listener before it is
	// disconnected.
	listenerQueue = 4096
	// watchRetryDelay is the delay before a failed watch is retried.
	watchRetryDelay = time.Second
	// managersPollInterval is the interval between polls of the managers' status: leadership and
	// reachability are not stored, so the watch does not report them.
	managersPollInterval = 5 * time.Second
	// managersTimeout limits one such poll.
	managersTimeout = 5 * time.Second
)

// allChanges selects all changes of a kind of object in a watch.
const allChanges = swarmv1.WatchActionKind_WATCH_ACTION_CREATE | swarmv1.WatchActionKind_WATCH_ACTION_UPDATE | swarmv1.WatchActionKind_WATCH_ACTION_REMOVE

// Feed watches the swarm while this node is a manager, and sends events to any number of
// listeners.
type Feed struct {
	node   Node
	logger *slog.Logger

	mu        sync.Mutex
	past      []Event                   // oldest first; guarded by mu
	listeners map[chan<- Event]struct{} // guarded by mu
}

// Node is this machine's membership in a swarm. It is a part of swarmapi.Node, which documents the methods.
type Node interface {
	Local() node.Local
	Changed() <-chan struct{}
	Control(context.Context) (swarmv1.ControlClient, error)
	Watch(context.Context) (swarmv1.WatchClient, error)
}

// New returns a Feed. It produces events only while Run runs.
func New(node Node, logger *slog.Logger) *Feed {
	return &Feed{node: node, logger: logger, listeners: map[chan<- Event]struct{}{}}
}

// Listen returns past events, and a channel with those that follow. The channel is closed
// when its reader falls too far behind. The caller must call end.
func (f *Feed) Listen() (past []Event, next <-chan Event, end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	queue := make(chan Event, listenerQueue)
	f.listeners[queue] = struct{}{}
	return slices.Clone(f.past), queue, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.listeners, queue)
	}
}

func (f *Feed) publish(ev Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.past) == maxPastEvents {
		f.past = slices.Delete(f.past, 0, 1)
	}
	f.past = append(f.past, ev)
	for l := range f.listeners {
		select {
		case l <- ev:
		default:
			delete(f.listeners, l)
			close(l)
		}
	}
}

// Run watches the swarm until ctx is done.
func (f *Feed) Run(ctx context.Context) error {
	var last *swarmv1.Version // store version of the last event that was published; nil for none
	member := ""              // this node's ID in the swarm to which last belongs
	for {
		changed := f.node.Changed()
		local := f.node.Local()
		if local.NodeID != member {
			last, member = nil, local.NodeID // versions of another swarm are unrelated
		}
		var pause <-chan time.Time
		if local.Manager {
			err := f.follow(ctx, &last)
			if ctx.Err() != nil {
				return nil
			}
			f.logger.Debug("the swarm's events are followed anew", "err", err)
			pause = time.After(watchRetryDelay)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-pause:
		}
	}
}

// follow publishes events until the manager ends the stream. It returns the reason.
func (f *Feed) follow(ctx context.Context, last **swarmv1.Version) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client, err := f.node.Watch(ctx)
	if err != nil {
		return err
	}
	request := &swarmv1.WatchRequest{ResumeFrom: *last, IncludeOldObject: true}
	kinds := []string{"node", "service", "secret", "config", "network", localvolume.Kind, localvolume.DirectoryKind}
	for _, kind := range kinds {
		request.Entries = append(request.Entries, &swarmv1.WatchRequest_WatchEntry{Kind: kind, Action: allChanges})
	}
	stream, err := client.Watch(ctx, request)
	if err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() { f.followManagers(ctx) })
	for {
		message, err := stream.Recv()
		if err != nil {
			if c := status.Code(err); c != codes.Unavailable && c != codes.Canceled && !errors.Is(err, io.EOF) {
				*last = nil // the missed changes cannot be resumed
			}
			return fmt.Errorf("watch the swarm: %w", err)
		}
		for _, change := range message.GetEvents() {
			if ev, ok := eventOf(change, time.Now()); ok {
				f.publish(ev)
			}
			for _, ev := range volumeEvents(change) {
				f.publish(ev)
			}
		}
		if message.GetVersion() != nil {
			*last = message.GetVersion()
		}
	}
}

// followManagers publishes an event when the leader or a manager's reachability changes.
func (f *Feed) followManagers(ctx context.Context) {
	var known map[string]*swarmv1.Node
	tick := time.NewTicker(managersPollInterval)
	defer tick.Stop()
	for {
		if now, err := f.managers(ctx); err == nil {
			for _, ev := range managerEvents(known, now, time.Now()) {
				f.publish(ev)
			}
			known = now
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (f *Feed) managers(ctx context.Context) (map[string]*swarmv1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, managersTimeout)
	defer cancel()
	control, err := f.node.Control(ctx)
	if err != nil {
		return nil, err
	}
	all, err := managercall.ListManagers(ctx, control)
	if err != nil {
		return nil, err
	}
	managers := map[string]*swarmv1.Node{}
	for _, n := range all {
		managers[n.GetId()] = n
	}
	return managers, nil
}
