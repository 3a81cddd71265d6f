package keymanager

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const (
	// period is the time between two rotations.
	period = 12 * time.Hour
	// updateTimeout limits one transaction.
	updateTimeout = 10 * time.Second
	// retryDelay is the delay after a failed transaction.
	retryDelay = 5 * time.Second
)

// Manager rotates the network keys. It runs on the leader.
type Manager struct {
	store *store.Store
	log   *slog.Logger
}

// Config configures a [Manager]. Logger is optional.
type Config struct {
	Store  *store.Store
	Logger *slog.Logger
}

// New returns a manager. Call Run to start it.
func New(cfg Config) *Manager {
	m := &Manager{store: cfg.Store, log: cfg.Logger}
	m.log = cmp.Or(m.log, slog.New(slog.DiscardHandler))
	return m
}

// Run rotates keys until ctx is canceled, and returns nil then.
func (m *Manager) Run(ctx context.Context) error {
	known := time.Now()
	for {
		wait := retryDelay
		switch made, err := m.renew(ctx, known); {
		case err == nil:
			known = made
			wait = time.Until(made.Add(period))
		case ctx.Err() == nil:
			m.log.Error("cannot rotate the keys of the swarm's networks; retrying", "error", err)
		}
		if backoff.Sleep(ctx, wait) != nil {
			return nil
		}
	}
}

var errNoCluster = errors.New("the swarm has no cluster object yet")

// renew rotates the keys if that is due, and returns the time at which the newest ones were
// created. known is the time since which this manager has had the current keys, at least.
func (m *Manager) renew(ctx context.Context, known time.Time) (made time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, updateTimeout)
	defer cancel()
	now := time.Now()
	if c := m.store.View().Cluster(); c != nil {
		if made := createdAt(c, known, now); made.Add(period).After(now) {
			return made, nil
		}
	}
	return now, m.store.Update(ctx, func(tx *store.Tx) error {
		c := tx.View.Cluster()
		if c == nil {
			return errNoCluster
		}
		c = store.Copy(c)
		c.NetworkBootstrapKeys, c.EncryptionKeyLamportClock = rotate(c.GetNetworkBootstrapKeys(), c.GetEncryptionKeyLamportClock(), now)
		return tx.Update(c)
	})
}
