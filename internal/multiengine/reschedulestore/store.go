// Package reschedulestore stores the containers that must be rescheduled when their engine
// fails. A manager that restarts while an engine is down cannot get them from the engine. It also stores
// which images names mean.
//
// It owns one bbolt file, which only its owner can read, because the environment of containers may
// contain secrets. It does not interpret the records. Package daemon opens it for the cluster.
package reschedulestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/skep/skep/internal/multiengine/reschedule"
)

// lockTimeout is how long Open waits for another manager to close the file.
const lockTimeout = 5 * time.Second

// containers is the bucket of the records: container ID to JSON.
const containers = "containers"

// Store is an open file.
type Store struct {
	path string
	db   *bbolt.DB
}

var _ reschedule.Store = (*Store)(nil)

// Open opens the file, or creates it with its directory. The caller must call Close.
func Open(path string) (_ *Store, err error) {
	defer func() {
		// bbolt panics on some kinds of damaged pages.
		if fault := recover(); fault != nil {
			err = unreadable(path, fmt.Errorf("%v", fault))
		}
	}()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("create the directory of the container store: %w", err)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("container store %s is in use by another manager: stop it, or use another state directory", path)
	case errors.Is(err, os.ErrPermission):
		return nil, fmt.Errorf("open the container store: %w", err)
	case err != nil:
		return nil, unreadable(path, err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("protect the container store: %w", err), db.Close())
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists([]byte(containers))
		return err
	})
	if err != nil {
		return nil, errors.Join(unreadable(path, err), db.Close())
	}
	return &Store{path, db}, nil
}

func unreadable(path string, err error) error {
	return fmt.Errorf("container store %s cannot be read: %w; move the file away to start without it: containers of engines that are down now will then not be rescheduled", path, err)
}

// Load returns all records.
func (s *Store) Load() (records []reschedule.ContainerRecord, err error) {
	defer func() {
		if fault := recover(); fault != nil {
			err = unreadable(s.path, fmt.Errorf("%v", fault))
		}
	}()
	err = s.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(containers)).ForEach(func(id, text []byte) error {
			var r reschedule.ContainerRecord
			if err := json.Unmarshal(text, &r); err != nil {
				return unreadable(s.path, fmt.Errorf("record of container %s: %w", id, err))
			}
			records = append(records, r)
			return nil
		})
	})
	return records, err
}

// Apply writes and removes records in one transaction. They are on disk when it returns.
func (s *Store) Apply(put []reschedule.ContainerRecord, removed []string) error {
	err := s.db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte(containers))
		for i := range put {
			text, err := json.Marshal(&put[i])
			if err != nil {
				return err
			}
			if err := b.Put([]byte(put[i].ID), text); err != nil {
				return err
			}
		}
		for _, id := range removed {
			if err := b.Delete([]byte(id)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("write the container store %s: %w", s.path, err)
	}
	return nil
}

// Close closes the file. The cluster must no longer use it.
func (s *Store) Close() error { return s.db.Close() }
