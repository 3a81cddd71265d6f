package election

import (
	"context"
	"time"
)

const (
	// The store is polled twenty times per TTL, within these bounds. This finds a new leader even in
	// stores where a lock does not trigger a watch.
	readsPerTTL     = 20
	readIntervalMin = 200 * time.Millisecond
	readIntervalMax = 2 * time.Second
	// readTimeout bounds one read.
	readTimeout = 5 * time.Second
)

// follow tracks the leader until ctx is done. A watch event only triggers a read of the key.
func (e *Election) follow(ctx context.Context) {
	interval := min(max(e.cfg.TTL/readsPerTTL, readIntervalMin), readIntervalMax)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	changes := e.cfg.Store.Watch(ctx, e.key, interval)
	defer func() {
		for changes != nil {
			if _, ok := <-changes; !ok {
				return
			}
		}
	}()
	failing := false // the last read failed
	for {
		err := e.readLeader(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil && !failing {
			e.cfg.Logger.Error("Leader Election: cannot read the leader from the store; keeping the last known one", "key", e.key, "err", err)
		} else if err == nil && failing {
			e.cfg.Logger.Info("Leader Election: reading the leader works again", "key", e.key)
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return
		case _, ok := <-changes:
			if !ok {
				changes = nil
			}
		case <-ticker.C:
		case <-e.recheck:
		}
	}
}

// readLeader reads the leader's address from the store.
func (e *Election) readLeader(ctx context.Context) error {
	e.mu.Lock()
	began := e.term // the result applies to this term, not to one that starts meanwhile
	e.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	leader, ok, err := e.cfg.Store.Get(ctx, e.key)
	if err != nil {
		return err
	}
	if !ok {
		leader = ""
	}
	if began.isActive() && leader != e.cfg.Advertise {
		// An operator or the store has given the key to another manager. A short time without a
		// primary is better than two of them.
		began.cancel(errLockTaken)
		return nil
	}
	e.setLeader(began, leader)
	return nil
}

// setLeader applies the address that was read during the term began.
func (e *Election) setLeader(began *term, leader string) {
	var invalid error
	if leader != "" {
		if invalid = CheckAddress(leader); invalid != nil {
			leader = ""
		}
	}
	elected := false
	e.update(func() bool {
		if e.term != began || e.leader == leader {
			return false
		}
		e.leader = leader
		elected = leader != ""
		return true
	})
	switch {
	case elected:
		e.cfg.Logger.Info("New leader elected: "+leader, "address", leader)
	case invalid != nil:
		e.cfg.Logger.Debug("Leader Election: ignoring an invalid leader address in the store", "key", e.key, "err", invalid)
	}
}
