package networkclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	// silenceLimit is the time without a message after which another manager is tried. Managers
	// send a keepalive each second; TCP would notice a lost connection only minutes later. In large
	// swarms they announce longer times, and the limit grows alike, up to maxAnswer.
	silenceLimit = 2500 * time.Millisecond
	// connectLimit is short, so that a node that was cut off is up to date within a second of
	// its return: TCP itself would wait longer before it retries. A manager that is connected
	// has answerLimit for its first response. Both double after each timeout, up to maxAnswer:
	// nodes that keep starting over would keep an overloaded manager overloaded.
	connectLimit = 700 * time.Millisecond
	answerLimit  = 2 * time.Second
	maxAnswer    = 20 * time.Second
	// saveEvery is the maximum age of a change that is not stored yet.
	saveEvery = 5 * time.Second
	// minPause is the maximum wait before the next manager is tried. It grows up to maxPause
	// while managers respond with errors: they have no leader, or are overloaded. Each attempt costs
	// a manager a handshake, so in large swarms both grow with the announced time between keepalives.
	minPause, maxPause = 100 * time.Millisecond, 2 * time.Second
	// backlog is the number of messages that are queued while this node applies earlier ones.
	backlog = 16
)

// Config configures a Client. Path and Logger may be left out.
type Config struct {
	// Connect opens a connection to a manager. After done(false), it selects another one.
	Connect func(ctx context.Context) (conn *grpc.ClientConn, done func(good bool), err error)
	// Apply is called with the IDs of the networks that have changed; networks that were
	// removed are missing in s. It returns when the changes are in effect, and may use s only
	// until then.
	Apply func(s State, changed []string)
	// Current is called once, when a manager has sent its whole state for the first time.
	// Before that, the state is what an earlier client stored. May be nil.
	Current func(s State)
	// Heard is called for each message from a manager. May be nil.
	Heard func()
	// Path is the file that stores the last state; "" for none.
	Path   string
	Logger *slog.Logger
}

// Client keeps a copy of the state of this node's networks, which it receives from a manager.
type Client struct {
	cfg            Config
	log            *slog.Logger
	state          State
	epoch          string // of the manager that the state's versions are from
	saved          time.Time
	unsaved        bool          // the state has changed since then
	connectTimeout time.Duration // for the connection to the next manager
	firstTimeout   time.Duration // for the first response of the next manager
	keepalive      time.Duration // as the last manager has announced it; 0 unless the swarm is large
	synced         bool          // a manager has sent its whole state
}

// New returns a client. Run restores the state that an earlier client stored.
func New(cfg Config) *Client {
	c := &Client{cfg: cfg, log: cfg.Logger, state: State{}, connectTimeout: connectLimit, firstTimeout: answerLimit}
	c.log = cmp.Or(c.log, slog.New(slog.DiscardHandler))
	return c
}

// Run follows one manager after another until ctx is done.
func (c *Client) Run(ctx context.Context) {
	if c.restore(); len(c.state) > 0 {
		c.apply(c.state.ids())
	}
	defer c.save()
	wait := backoff.Backoff{Jitter: 1}
	for told := false; ctx.Err() == nil; {
		heard, err := c.follow(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case heard:
			told = false
			wait.Reset()
		case errors.Is(err, errSlow) && c.keepalive == 0:
			wait.Reset() // no manager was reached, so there is no load to reduce
		}
		if !told {
			told = true
			c.log.Warn("no manager sends updates of this node's networks; keeping the last known state", "err", err)
		}
		wait.Min, wait.Max = max(minPause, c.keepalive/4), max(maxPause, c.keepalive*3/2)
		_ = wait.Wait(ctx)
	}
}

var (
	errSlow   = errors.New("no manager responds")
	errSilent = errors.New("the manager has stopped sending messages")
)

// follow applies the messages of one manager until its stream ends, and reports whether there
// were any.
func (c *Client) follow(ctx context.Context) (heard bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(patiently(c.connectTimeout, c.keepalive), func() { cancel(errSlow) })
	defer late.Stop()
	why := func(err error) error {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return err
	}
	conn, done, err := c.cfg.Connect(ctx)
	if err != nil {
		return false, why(fmt.Errorf("connect to a manager: %w", err))
	}
	defer func() {
		silent := errors.Is(err, errSilent)
		if silent && !heard {
			c.firstTimeout = min(2*c.firstTimeout, maxAnswer)
		}
		done(heard && !silent)
	}()
	connected := rpc.WaitReady(ctx, conn)
	if late.Stop() { // connected, or failed at once
		c.connectTimeout = connectLimit
	} else {
		c.connectTimeout = min(2*c.connectTimeout, maxAnswer)
	}
	if !connected {
		return false, why(errSlow)
	}
	late = time.AfterFunc(patiently(c.firstTimeout, c.keepalive), func() { cancel(errSilent) })
	defer func() { late.Stop() }()
	stream, err := skepv1.NewNetworksClient(conn).Follow(ctx)
	say := func(m *skepv1.FollowRequest) error {
		if err := stream.Send(m); !errors.Is(err, io.EOF) {
			return err
		}
		return nil // the stream has ended, and Recv returns the reason
	}
	if err == nil {
		err = say(&skepv1.FollowRequest{Epoch: c.epoch, Versions: c.state.versions(), Patient: true, Compact: true})
	}
	if err != nil {
		return false, why(err)
	}
	words := make(chan *skepv1.FollowResponse, backlog)
	var listening sync.WaitGroup
	defer listening.Wait()
	defer cancel(nil)
	listening.Go(func() {
		defer close(words)
		cancel(receive(ctx, stream, words, late))
	})
	var acked map[string]uint64
	for r := range words {
		if !heard {
			heard, c.epoch, c.firstTimeout = true, r.GetEpoch(), answerLimit
		}
		c.keepalive = keepaliveOf(r)
		if changed := c.process(r, words); len(changed) > 0 || r.GetEpoch() != "" {
			versions := c.state.versions()
			if err = say(&skepv1.FollowRequest{Versions: changedSince(acked, versions)}); err != nil {
				break
			}
			acked = versions
		}
	}
	return heard, why(err)
}

// changedSince returns the versions that differ from earlier ones.
func changedSince(before, now map[string]uint64) map[string]uint64 {
	changed := map[string]uint64{}
	for id, version := range now {
		if was, known := before[id]; !known || was != version {
			changed[id] = version
		}
	}
	return changed
}

// receive queues the messages of a manager, and returns the error that ends the stream. While
// the queue is full, the manager is not expected to send anything.
func receive(ctx context.Context, stream grpc.ServerStreamingClient[skepv1.FollowResponse], words chan<- *skepv1.FollowResponse, late *time.Timer) error {
	for {
		r, err := receiveWhole(stream, late)
		if err != nil {
			return err
		}
		late.Stop()
		select {
		case words <- r:
		case <-ctx.Done():
			return ctx.Err()
		}
		late.Reset(patiently(silenceLimit, keepaliveOf(r)))
	}
}

// receiveWhole returns the next message, joined with those that continue it. So the node never has a part
// of a change.
func receiveWhole(
	stream grpc.ServerStreamingClient[skepv1.FollowResponse], late *time.Timer,
) (*skepv1.FollowResponse, error) {
	whole, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	for whole.GetMore() {
		late.Reset(patiently(silenceLimit, keepaliveOf(whole)))
		next, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		whole.Networks = append(whole.Networks, next.GetNetworks()...)
		whole.More = next.GetMore()
	}
	return whole, nil
}

func keepaliveOf(r *skepv1.FollowResponse) time.Duration {
	return min(time.Duration(r.GetKeepaliveMs())*time.Millisecond, maxAnswer)
}

// patiently returns a time limit, or a longer one if the manager has announced a long keepalive interval. Managers of
// large swarms may take that long for a handshake, too.
func patiently(limit, keepalive time.Duration) time.Duration {
	return min(max(limit, keepalive*5/2), maxAnswer)
}

// process applies a message together with all that are queued: on a node with many containers,
// each update takes a while, however much has changed.
func (c *Client) process(r *skepv1.FollowResponse, more <-chan *skepv1.FollowResponse) (changed []string) {
	for ok := true; ok; {
		if c.cfg.Heard != nil {
			c.cfg.Heard()
		}
		changed = append(changed, c.state.apply(r)...)
		select {
		case r, ok = <-more:
		default:
			ok = false
		}
	}
	slices.Sort(changed)
	changed = slices.Compact(changed)
	c.apply(changed)
	if !c.synced && c.state.complete() {
		if c.synced = true; c.cfg.Current != nil {
			c.cfg.Current(c.state)
		}
	}
	return changed
}

// apply is called for each message, also for keepalives, so that the last of many changes is
// stored too.
func (c *Client) apply(changed []string) {
	if len(changed) > 0 {
		c.cfg.Apply(c.state, changed)
		c.unsaved = true
	}
	if c.unsaved && time.Since(c.saved) > saveEvery {
		c.save()
	}
}
