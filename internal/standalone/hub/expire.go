package hub

import (
	"context"
	"encoding/binary"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"go.etcd.io/bbolt"
)

// sweepInterval is the time between sweeps. It only affects the size of the file: expired addresses
// are not listed.
const sweepInterval = time.Minute

// sweepBatch is the number of tokens in one transaction of a sweep, so that requests are not blocked
// for long.
const sweepBatch = 256

// usedTokens records the tokens that were read since the last sweep, so that reads need no write.
// Its size is limited by the number of tokens.
type usedTokens struct {
	mu   sync.Mutex
	last map[string]time.Time // guarded by mu
}

func (u *usedTokens) note(token string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.last == nil {
		u.last = make(map[string]time.Time)
	}
	u.last[token] = now
}

func (u *usedTokens) take() map[string]time.Time {
	u.mu.Lock()
	defer u.mu.Unlock()
	last := u.last
	u.last = nil
	return last
}

// expireLoop sweeps periodically until ctx is done, and then once more to save the last times of use.
func (s *store) expireLoop(ctx context.Context, logger *slog.Logger) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for done := false; !done; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			done = true
		}
		if err := s.expire(time.Now()); err != nil {
			logger.Error("cannot remove expired entries; retrying", "err", err)
		}
	}
}

// expire saves the times of use, removes expired addresses, and deletes unused tokens.
func (s *store) expire(now time.Time) error {
	used := s.used.take()
	for from := []byte(nil); ; {
		var tokens []string
		err := s.db.View(func(tx *bbolt.Tx) error {
			c := tx.Bucket(clustersBucket).Cursor()
			k, _ := c.Seek(from)
			for ; k != nil && len(tokens) < sweepBatch; k, _ = c.Next() {
				tokens = append(tokens, string(k))
			}
			return nil
		})
		if err != nil || len(tokens) == 0 {
			return err
		}
		if err := s.expireTokens(tokens, used, now); err != nil {
			return err
		}
		from = append([]byte(tokens[len(tokens)-1]), 0) // the next possible key
	}
}

// expireTokens writes only if something has changed: most sweeps find nothing, and a commit costs a
// disk flush.
func (s *store) expireTokens(tokens []string, used map[string]time.Time, now time.Time) error {
	dirty := false
	err := s.db.View(func(tx *bbolt.Tx) error {
		t := open(tx)
		for _, token := range tokens {
			row, _ := t.cluster(token)
			if last := used[token]; last.After(row.used) {
				row.used, dirty = last, true
			}
			if row.addresses == 0 && now.Sub(row.used) > s.limits.Unused {
				dirty = true
			}
			t.each(token, func(_ string, ends time.Time) { dirty = dirty || !ends.After(now) })
		}
		return nil
	})
	if err != nil || !dirty {
		return err
	}
	return s.db.Update(func(tx *bbolt.Tx) error {
		t := open(tx)
		for _, token := range tokens {
			if err := s.expireToken(t, token, used[token], now); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *store) expireToken(t tables, token string, used, now time.Time) error {
	row, ok := t.cluster(token)
	if !ok {
		return nil // deleted meanwhile
	}
	removed, err := t.dropExpired(token, now)
	if err != nil {
		return err
	}
	changed := removed > 0
	row.addresses -= removed
	if used.After(row.used) {
		row.used, changed = used, true
	}
	switch {
	case row.addresses == 0 && now.Sub(row.used) > s.limits.Unused:
		return t.dropCluster(token)
	case changed:
		return t.putCluster(token, row)
	}
	return nil
}

// renewAll restarts the TTL of all addresses. It is called at startup: engines could not announce
// themselves while the hub was down, and managers that read first must not lose all engines.
func (s *store) renewAll(now time.Time) error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		t := open(tx)
		longer := make(map[string][]byte)
		err := t.addresses.ForEach(func(k, v []byte) error {
			if len(v) != 16 {
				return nil
			}
			ttl := time.Duration(binary.BigEndian.Uint64(v[8:])) * time.Millisecond
			if ends := now.Add(min(ttl, maxTTL)); ends.UnixMilli() > int64(binary.BigEndian.Uint64(v)) {
				longer[string(k)] = addressValue(ends, ttl)
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, key := range slices.Sorted(maps.Keys(longer)) {
			if err := t.addresses.Put([]byte(key), longer[key]); err != nil {
				return err
			}
		}
		return nil
	})
}
