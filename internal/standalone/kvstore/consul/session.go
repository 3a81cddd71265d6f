package consul

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	// lockDelay is the minimum in Consul. It delays the next holder after a session was lost, which
	// is not needed: the Renewer has reported the loss before.
	lockDelay = time.Millisecond
	// maxTTL is the maximum in Consul (HTTP API, session create).
	maxTTL = 24 * time.Hour
	// defaultMinTTL is Consul's default for session_ttl_min.
	defaultMinTTL = 10 * time.Second
	// discardTimeout is short: the caller has been cancelled, and the session expires anyway.
	discardTimeout = time.Second
)

// session is a Consul session of this store.
type session struct {
	id string
	// ttl is the minimum lifetime that Consul guarantees.
	ttl time.Duration
	// sent is when the last renewal was sent. Consul's TTL started after that.
	sent time.Time
}

// sessionName describes the session to operators, and identifies it after a restart.
func sessionName(key string) string { return "skep " + key }

// sessionTTL is half of the key's TTL, within the known limits of the server.
func (s *Store) sessionTTL(ttl time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(ttl/2, s.minTTL), maxTTL)
}

// create creates a session for key. If the server rejects the TTL, the minimum from its error is
// used from then on.
func (s *Store) create(ctx context.Context, key string, ttl time.Duration) (session, error) {
	for attempt := 1; ; attempt++ {
		made := session{ttl: s.sessionTTL(ttl), sent: time.Now()}
		call, done := s.call(ctx, s.timeout)
		id, _, err := s.client.Session().CreateNoChecks(&api.SessionEntry{
			Name:      sessionName(key),
			Behavior:  api.SessionBehaviorDelete,
			TTL:       made.ttl.String(),
			LockDelay: lockDelay,
		}, new(api.WriteOptions).WithContext(call))
		done()
		if least, ok := rejectedTTL(err); ok && attempt < 3 && least > made.ttl && least <= maxTTL {
			s.mu.Lock()
			s.minTTL = max(s.minTTL, least)
			s.mu.Unlock()
			continue
		}
		switch {
		case err != nil:
			return session{}, s.explain(ctx, "create a session for "+key, err)
		case !validID(id):
			return session{}, s.explain(ctx, "create a session for "+key, fmt.Errorf("the response has no session ID but %.40q", id))
		}
		made.id = id
		s.warnTTL(made.ttl, ttl)
		return made, nil
	}
}

// warnTTL logs once that keys expire later than requested.
func (s *Store) warnTTL(got, asked time.Duration) {
	s.mu.Lock()
	tell := got > asked/2 && !s.ttlWarned
	s.ttlWarned = s.ttlWarned || tell
	s.mu.Unlock()
	if tell {
		s.logger.Warn("Consul rejects sessions as short as the TTL requires, so keys expire later than requested. Lower session_ttl_min on Consul's servers, or use a longer TTL",
			"asked", asked, "latest", 2*got, "shortestTTL", 2*got)
	}
}

// renew renews a session and reports whether it still existed.
func (s *Store) renew(ctx context.Context, id string) (bool, error) {
	call, done := s.call(ctx, s.timeout)
	defer done()
	// Not Session().Renew, which hides the error text from Consul.
	var entries []*api.SessionEntry
	_, err := s.client.Raw().Write("/v1/session/renew/"+id, nil, &entries, new(api.WriteOptions).WithContext(call))
	var status api.StatusError
	if errors.As(err, &status) && status.Code == http.StatusNotFound {
		return false, nil
	}
	return err == nil, s.explainAny(ctx, "renew a session", err)
}

// destroy ends a session and deletes the keys that it holds. A missing session is not an error.
func (s *Store) destroy(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	// Not cancelled by Close, which calls it.
	_, err := s.client.Session().Destroy(id, new(api.WriteOptions).WithContext(ctx))
	return err
}

// discard destroys an unused session, even if ctx is done. If that fails, the session expires after
// its TTL.
func (s *Store) discard(ctx context.Context, id string) {
	if id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	_ = s.destroy(ctx, id)
}

// acquire sets the pair with its session; gone reports that the session no longer exists.
func (s *Store) acquire(ctx context.Context, p *api.KVPair) (ok, gone bool, err error) {
	call, done := s.call(ctx, s.timeout)
	defer done()
	ok, _, err = s.client.KV().Acquire(p, new(api.WriteOptions).WithContext(call))
	var status api.StatusError
	if errors.As(err, &status) && strings.Contains(strings.ToLower(status.Body), "invalid session") {
		return false, true, nil
	}
	return ok && err == nil, false, s.explainAny(ctx, "write the key "+p.Key, err)
}

func (s *Store) explainAny(ctx context.Context, doing string, err error) error {
	if err == nil {
		return nil
	}
	return s.explain(ctx, doing, err)
}

// validID checks that an ID has only the characters of a UUID, because it becomes part of a path.
func validID(id string) bool {
	if id == "" || len(id) > 64 {
		return false
	}
	for _, r := range id {
		if !(r == '-' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z') {
			return false
		}
	}
	return true
}

// rejectedTTL returns the minimum TTL from Consul's error, which ends in "must be between
// [10s=24h0m0s]". Without bounds in the text, it returns Consul's default.
func rejectedTTL(err error) (time.Duration, bool) {
	var status api.StatusError
	if !errors.As(err, &status) {
		return 0, false
	}
	return parseMinTTL(status.Body)
}

func parseMinTTL(text string) (time.Duration, bool) {
	_, rest, ok := strings.Cut(text, "Invalid Session TTL")
	if !ok {
		return 0, false
	}
	if _, bounds, ok := strings.Cut(rest, "["); ok {
		if low, _, ok := strings.Cut(bounds, "="); ok {
			if least, err := time.ParseDuration(low); err == nil && least > 0 {
				return least, true
			}
		}
	}
	return defaultMinTTL, true
}
