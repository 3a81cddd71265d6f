package network

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/network/wireguard"
)

const (
	// keyLifetime is how long a node uses a key. WireGuard itself derives new session keys
	// from it every two minutes.
	keyLifetime = 7 * 24 * time.Hour
	// keyPropagation is the time after which all other nodes have received a new key: a node
	// sends its description every 20 seconds.
	keyPropagation = time.Minute
)

func newEncryption(path string) (*encryption, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	key, err := wireguard.LoadKey(path)
	return &encryption{path: path, key: key}, err
}

// rotate replaces the node's key periodically without interrupting traffic: other nodes
// receive the next key before it is used, and drop the old one after that. If the process is
// restarted during a rotation, it announces the next key again.
func (s *encryption) rotate(ctx context.Context) error {
	for {
		file, err := os.Stat(s.path)
		if err != nil {
			return err
		}
		due := file.ModTime().Add(keyLifetime)
		if _, err := os.Stat(s.nextPath()); err != nil && backoff.Sleep(ctx, time.Until(due)) != nil {
			return nil
		}
		next, err := wireguard.LoadKey(s.nextPath())
		if err != nil {
			return err
		}
		s.announce(next)
		if backoff.Sleep(ctx, keyPropagation) != nil {
			return nil
		}
		if err := s.replaceKey(next); err != nil {
			return fmt.Errorf("change the key: %w", err)
		}
		if backoff.Sleep(ctx, keyPropagation) != nil {
			return nil
		}
		s.announce(wgtypes.Key{})
	}
}

func (s *encryption) nextPath() string { return s.path + ".next" }

func (s *encryption) announce(other wgtypes.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.otherKey = other
}

func (s *encryption) replaceKey(to wgtypes.Key) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.Rename(s.nextPath(), s.path); err != nil {
		return err
	}
	s.key, s.otherKey = to, s.key
	if s.link == nil {
		return nil
	}
	return s.link.SetKey(to)
}

// renewKey replaces the key at once, for a node that has left its swarm. If it joins again, the managers
// may still list its former node with the old key, and give no key to two nodes.
func (s *encryption) renewKey() error {
	path := s.path + ".new"
	key, err := wireguard.LoadKey(path)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.Rename(path, s.path); err != nil {
		return err
	}
	s.key, s.otherKey = key, wgtypes.Key{}
	if s.link == nil {
		return nil
	}
	return s.link.SetKey(key)
}
