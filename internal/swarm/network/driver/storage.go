package driver

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/skep/skep/internal/lib/durable"
)

const (
	networksFile  = "networks.json"
	endpointsFile = "endpoints.json"
	engineFile    = "engine.json"
)

// load reads the stored networks and endpoints. Endpoints are stored in memory only (RunDir):
// they do not survive a reboot.
func (d *Driver) load() error {
	if text, err := os.ReadFile(filepath.Join(d.cfg.Dir, engineFile)); err == nil {
		_ = json.Unmarshal(text, &d.engine) // SetEngineRoot replaces a damaged file
	}
	if err := read(filepath.Join(d.cfg.Dir, networksFile), &d.networks); err != nil {
		return err
	}
	return read(filepath.Join(d.cfg.RunDir, endpointsFile), &d.endpoints)
}

func (d *Driver) saveNetworks() error {
	return write(filepath.Join(d.cfg.Dir, networksFile), d.networks, true)
}

func (d *Driver) saveEndpoints() error {
	return write(filepath.Join(d.cfg.RunDir, endpointsFile), d.endpoints, false)
}

func read[T any](path string, into *map[string]*T) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err == nil && (*into == nil || slices.Contains(slices.Collect(maps.Values(*into)), nil)) {
		err = errors.New("an entry is missing")
	}
	if err != nil {
		return fmt.Errorf("read the stored networks of this node: %w; if %s is damaged, remove it and this node's containers that use networks of the swarm", err, path)
	}
	return nil
}

// write replaces a file atomically. With keep, it is synced to disk, to survive a power
// failure.
func write(path string, from any, keep bool) error {
	text, err := json.MarshalIndent(from, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("store this node's networks: %w", err)
	}
	if keep {
		err = durable.WriteFile(path, text, 0o600)
	} else {
		err = durable.WriteFileNoSync(path, text)
	}
	if err != nil {
		return fmt.Errorf("store this node's networks: %w", err)
	}
	return nil
}
