package agent

import (
	"cmp"
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// unknownPeriod stands for the heartbeat period until a manager has sent one.
	unknownPeriod = 2 * time.Second
	// fallbackLimit is how long fallback heartbeats may keep a node up. One that gets no session for
	// longer receives no assignments either, and must not count as ready.
	fallbackLimit = 30 * time.Second
	// fallbackTimeout bounds one round of fallback heartbeats.
	fallbackTimeout = 2 * time.Second
	// A round costs each manager a handshake, and busy managers answer the heartbeats of all nodes late. So that
	// they can recover, a node sends fallbackBurst rounds, and then one in fallbackPerNode for each node of the swarm.
	fallbackBurst   = 2
	fallbackPerNode = 50 * time.Millisecond
	// unknownSize stands for the number of nodes until a manager has sent it.
	unknownSize     = 40
	patiencePerNode = 2 * time.Millisecond
)

// contact describes the last heartbeat that was answered in a session.
type contact struct {
	at        time.Time
	period    time.Duration
	sessionID string
	swarmSize int
}

// lastContact passes the latest contact from sessions to sendFallbackHeartbeats.
type lastContact struct {
	changed wake.Signal

	mu   sync.Mutex // guards last
	last contact
}

func (l *lastContact) record(c contact) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = c
	l.changed.Notify()
}

func (l *lastContact) get() contact {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// sendFallbackHeartbeats sends heartbeats through all managers while those of the session are overdue.
// Trying one manager after the other takes longer than the leader waits: each may be unreachable,
// frozen, or cut off from the leader.
func (a *Agent) sendFallbackHeartbeats(ctx context.Context) {
	rounds := rate.NewLimiter(1, fallbackBurst)
	for ctx.Err() == nil {
		last := a.contact.get()
		rounds.SetLimit(rate.Every(time.Duration(cmp.Or(last.swarmSize, unknownSize)) * fallbackPerNode))
		var overdue <-chan time.Time
		if time.Since(last.at) < fallbackLimit {
			overdue = time.After(time.Until(last.overdueAt()))
		}
		select {
		case <-overdue:
			next := time.Now().Add(last.period / 2)
			if rounds.Allow() {
				a.raceHeartbeat(ctx, last.sessionID)
			}
			_ = backoff.Sleep(ctx, time.Until(next))
		case <-a.contact.changed:
		case <-ctx.Done():
		}
	}
}

// overdueAt returns when the answer to the next heartbeat is half a period late. In larger swarms it may be up to a
// whole period late, which leaves one until the leader gives up on the node.
func (c contact) overdueAt() time.Time {
	return c.at.Add(c.period*3/2 + min(time.Duration(c.swarmSize)*patiencePerNode, c.period/2))
}

func (a *Agent) raceHeartbeat(ctx context.Context, sessionID string) {
	ctx, cancel := context.WithTimeout(ctx, fallbackTimeout)
	defer cancel()
	a.cfg.Race(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := swarmv1.NewDispatcherClient(conn).Heartbeat(ctx, &swarmv1.HeartbeatRequest{SessionId: sessionID})
		if code := status.Code(err); code == codes.NotFound || code == codes.InvalidArgument {
			return nil // the leader does not know the session, but has heard from the node
		}
		return err
	})
}
