// Package authn finds the user of each request on the listeners for users, and ends the requests of users that are
// removed. It decides nothing about what a user may do: it passes every request on, with access.WithUser or
// access.WithRefusal.
package authn

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/node"
)

// Node is this machine's membership in a swarm.
type Node interface {
	Local() node.Local
	// Resource returns a resource from the store of this node's manager, or nil. It fails without a manager.
	Resource(name string) (*swarmv1.Resource, error)
	// CatchUp blocks until that store has all changes that a majority of the managers had at the call.
	CatchUp(context.Context) error
}

// Authenticator authenticates the users of one node. Its Run method must run for revocations to end open requests.
type Authenticator struct {
	node    Node
	logger  *slog.Logger
	decoded atomic.Pointer[decoded]
	// refusedAt is when a request was last refused for lack of a majority; nil if one has answered since.
	refusedAt atomic.Pointer[time.Time]
	opened    wake.Signal // a session was added

	mu       sync.Mutex // guards sessions
	sessions map[*session]struct{}
}

// decoded is the registry of one version of its resource.
type decoded struct {
	resource *swarmv1.Resource
	registry *users.Registry
}

const (
	// quorumTimeout is how long a manager serves open requests, and lets new ones wait, without a majority of the
	// managers. It cannot learn of removed users then. An election takes far less.
	quorumTimeout = 10 * time.Second
	// shortTimeout takes its place once a request has been refused: one docker command sends several.
	shortTimeout = 500 * time.Millisecond
	retryDelay   = 100 * time.Millisecond
)

// New returns an Authenticator.
func New(n Node, logger *slog.Logger) *Authenticator {
	return &Authenticator{node: n, logger: logger, opened: wake.New(), sessions: map[*session]struct{}{}}
}

// Wrap returns a handler for a dockerapi.Server that passes each request to next with its user, or with a refusal.
// next must enforce both.
func (a *Authenticator) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		record, err := a.authenticate(r)
		if err != nil {
			w.Header().Set("Connection", "close")
			next.ServeHTTP(w, r.WithContext(access.WithRefusal(r.Context(), err)))
			return
		}
		ctx, cancel := context.WithCancel(access.WithUser(r.Context(), &record.User))
		defer cancel()
		defer a.track(r, record, cancel)()
		if record.Account != nil {
			ctx = dockerapi.WithAccountName(ctx, record.Name)
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// authenticate returns the current record of a request's client.
func (a *Authenticator) authenticate(r *http.Request) (*users.Record, error) {
	matches, unknown, err := a.credentialOf(r)
	if err != nil {
		return nil, err
	}
	// A client may close its side for writing, which cancels the request's context.
	if err := a.catchUp(context.WithoutCancel(r.Context()), quorumTimeout); err != nil {
		a.refusedAt.Store(new(time.Now()))
		return nil, err
	}
	registry, err := a.registry()
	if err != nil {
		return nil, err
	}
	record := registry.Find(matches)
	if record == nil {
		return nil, unknown
	}
	if record.IsExpired(time.Now()) {
		return nil, access.Denied("the user %s expired at %s: an admin can renew it with skep user add --replace",
			record.Name, record.Expires.UTC().Format(time.RFC3339))
	}
	return record, nil
}

// credentialOf returns a function that recognizes the record of a request's client, and the error if none has it.
func (a *Authenticator) credentialOf(r *http.Request) (matches func(*users.Record) bool, unknown, err error) {
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		certificate := r.TLS.PeerCertificates[0]
		fingerprint := users.Fingerprint(certificate.Raw)
		unknown = access.Denied("this certificate of the user %s is not valid any more: the user was removed or replaced. "+
			"Ask an admin for a new file", certificate.Subject.CommonName)
		return func(u *users.Record) bool { return u.Certificate == fingerprint }, unknown, nil
	}
	uid, ok := dockerapi.HostAccount(r.Context())
	if !ok {
		// Root in a container can take any UID.
		return nil, nil, access.Denied("this socket is for accounts of this machine, and the client runs in a container " +
			"or cannot be identified")
	}
	account := users.Account{UID: uid, NodeID: a.node.Local().NodeID}
	unknown = access.Denied("uid %d is no user of the swarm on this node: an admin can add it with skep user add --uid", uid)
	return func(u *users.Record) bool { return u.Account != nil && *u.Account == account }, unknown, nil
}

// catchUp blocks until this manager knows all users that were added or removed before the call.
func (a *Authenticator) catchUp(ctx context.Context, timeout time.Duration) error {
	if at := a.refusedAt.Load(); at != nil && time.Since(*at) < time.Minute {
		timeout = min(timeout, shortTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if _, err := a.registry(); err != nil {
			return err
		}
		if a.node.CatchUp(ctx) == nil {
			a.refusedAt.Store(nil)
			return nil
		}
		if backoff.Sleep(ctx, retryDelay) != nil {
			return users.Errorf(errdefs.ErrUnavailable, "this manager cannot check users, because it does not reach "+
				"a majority of the managers: use another manager, or try again later")
		}
	}
}

// registry returns the users as this node's manager knows them. The result must not be changed.
func (a *Authenticator) registry() (*users.Registry, error) {
	resource, err := a.node.Resource(users.ResourceName)
	if err != nil {
		a.decoded.Store(nil) // it has the key of the CA
		return nil, users.Errorf(errdefs.ErrUnavailable, "only a running manager serves users: %v", err)
	}
	if last := a.decoded.Load(); last != nil && last.resource == resource {
		return last.registry, nil
	}
	registry, err := users.Decode(resource)
	if err != nil {
		return nil, err
	}
	a.decoded.Store(&decoded{resource, registry})
	return registry, nil
}
