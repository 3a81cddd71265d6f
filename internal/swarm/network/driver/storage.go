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
)

const (
	networksFile  = "networks.json"
	endpointsFile = "endpoints.json"
)

// load reads the stored networks and endpoints. Endpoints are stored in memory only (RunDir):
// they do not survive a reboot.
func (d *Driver) load() error {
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
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("store this node's networks: %w", err)
	}
	_, err = f.Write(text)
	if err == nil && keep {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err == nil && keep {
		err = syncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("store this node's networks: %w", err)
	}
	return nil
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
