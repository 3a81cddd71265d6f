package authn

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/access/users"
)

// session is a user's request in progress, which may be a stream or a hijacked connection.
type session struct {
	record *users.Record
	// confirmed is when a majority of the managers last confirmed the record. Only Run uses it.
	confirmed time.Time
	// keepUntil lets admins that replace or remove themselves receive the response.
	keepUntil time.Time
	end       func()
}

const (
	// checkInterval is the time between two checks of the open sessions.
	checkInterval = 500 * time.Millisecond
	ownChangeTime = 5 * time.Second
)

// track registers a request until untrack is called.
func (a *Authenticator) track(r *http.Request, record *users.Record, cancel func()) (untrack func()) {
	s := &session{record: record, confirmed: time.Now(), end: func() {
		dockerapi.Disconnect(r)
		cancel()
	}}
	if _, path, _ := apiversion.CutPath(r.URL.Path); record.IsAdmin() && strings.HasPrefix(path, users.Path) {
		s.keepUntil = s.confirmed.Add(ownChangeTime)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sessions[s] = struct{}{}
	a.opened.Notify()
	return func() { a.untrack(s) }
}

func (a *Authenticator) untrack(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.sessions, s)
}

func (a *Authenticator) openSessions() []*session {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Keys(a.sessions))
}

// Run closes the connections of users that are removed, replaced or expired, and those of all users if this node is
// no manager any more or has lost the majority. It returns when ctx is done.
func (a *Authenticator) Run(ctx context.Context) {
	for backoff.Sleep(ctx, checkInterval) == nil {
		if sessions := a.openSessions(); len(sessions) > 0 {
			a.check(ctx, sessions)
			continue
		}
		select {
		case <-a.opened:
		case <-ctx.Done():
		}
	}
}

func (a *Authenticator) check(ctx context.Context, sessions []*session) {
	began := time.Now()
	// Without a majority, removals that have arrived must not wait for the whole quorumTimeout.
	current := a.catchUp(ctx, quorumTimeout/5) == nil
	registry, noManager := a.registry()
	for _, s := range sessions {
		if current {
			s.confirmed = began
		}
		err := noManager
		if err == nil {
			err = s.check(registry, time.Now())
		}
		if err != nil && !time.Now().Before(s.keepUntil) {
			a.logger.Info("closing the connection of a user", "user", s.record.Name, "reason", err)
			s.end()
			a.untrack(s)
		}
	}
}

// check returns why a session must end, or nil.
func (s *session) check(registry *users.Registry, now time.Time) error {
	same := func(u *users.Record) bool {
		return u.Name == s.record.Name && u.Certificate == s.record.Certificate && u.Added.Equal(s.record.Added)
	}
	switch {
	case registry.Find(same) == nil:
		return errors.New("the user was removed or replaced")
	case s.record.IsExpired(now):
		return errors.New("the user has expired")
	case now.Sub(s.confirmed) >= quorumTimeout:
		return errors.New("this manager does not reach a majority of the managers")
	}
	return nil
}
