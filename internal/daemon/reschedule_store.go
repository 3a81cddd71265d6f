package daemon

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"

	"github.com/skep/skep/internal/multiengine/reschedulestore"
)

// openRescheduleStore opens the database in which this manager remembers its containers across
// restarts. It returns nil if there is no state directory. Each discovery URL has its own file,
// because containers of one cluster must not be rescheduled into another.
func openRescheduleStore(cfg ManageConfig) (*reschedulestore.Store, error) {
	if cfg.StateDir == "" {
		return nil, nil
	}
	sum := sha256.Sum256([]byte(cfg.DiscoveryURL))
	known, err := reschedulestore.Open(filepath.Join(cfg.StateDir, "manage", hex.EncodeToString(sum[:6])+".db"))
	switch {
	case err == nil:
		return known, nil
	case cfg.StateRequired:
		return nil, fmt.Errorf("--state-dir: %w", err)
	}
	cfg.Logger.Warn("cannot store container state; after a restart, this manager cannot reschedule containers of engines that are down at that time; set --state-dir to a directory of its own", "err", err)
	return nil, nil
}
