package hub

import (
	"log/slog"
	"net/http"
	"time"
)

// ParsePath returns the resource of a path: "", "health", "clusters" or "cluster".
func ParsePath(path string) (kind, token string) {
	k, token := parsePath(path)
	return []string{"", "health", "clusters", "cluster"}[k], token
}

var ParseAddress = parseAddress

// Store is a store whose clock the test controls.
type Store struct{ s *store }

func OpenStore(path string, limits Limits) (Store, error) {
	s, err := openStore(path, limits)
	return Store{s}, err
}

func (s Store) Create(now time.Time) (string, error) { return s.s.create(now) }
func (s Store) Announce(token, addr string, now time.Time, ttl time.Duration) error {
	return s.s.announce(token, addr, now, ttl)
}
func (s Store) List(token string, now time.Time) ([]string, error) { return s.s.list(token, now) }
func (s Store) Withdraw(token, addr string, now time.Time) error {
	return s.s.withdraw(token, addr, now)
}
func (s Store) Remove(token string) error  { return s.s.remove(token) }
func (s Store) Sweep(now time.Time) error  { return s.s.expire(now) }
func (s Store) Revive(now time.Time) error { return s.s.renewAll(now) }
func (s Store) Close() error               { return s.s.db.Close() }
func (s Store) Handler(rate float64) http.Handler {
	return newAPI(s.s, rate, slog.New(slog.DiscardHandler))
}

// Counts returns the counters that limits are checked against.
func (s Store) Counts() (tokens, addresses uint64) {
	tx, err := s.s.db.Begin(false)
	if err != nil {
		return 0, 0
	}
	defer func() { _ = tx.Rollback() }()
	t := open(tx)
	return t.count(clusterCount), t.count(addressCount)
}

// RateLimiters is a table of rate limiters.
type RateLimiters struct{ c *rateLimiters }

func NewRateLimiters(rate float64, burst int) RateLimiters {
	return RateLimiters{newRateLimiters(rateLimit{rate: rate, burst: burst})}
}
func (p RateLimiters) Allow(remote string, now time.Time) (bool, int) { return p.c.allow(remote, now) }
func (p RateLimiters) Len() int                                       { return len(p.c.known) }

const MaxClients = maxClients
