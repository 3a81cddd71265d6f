package reschedulestore

import (
	"bytes"
	"context"

	"go.etcd.io/bbolt"
)

// Record implements images.RecordStore. Each kind of records has a bucket.
func (s *Store) Record(kind, key string) (value []byte) {
	s.read(kind, func(b *bbolt.Bucket) { value = bytes.Clone(b.Get([]byte(key))) })
	return value
}

// Records implements images.RecordStore.
func (s *Store) Records(kind string) map[string][]byte {
	all := map[string][]byte{}
	s.read(kind, func(b *bbolt.Bucket) {
		c := b.Cursor()
		for key, value := c.First(); key != nil; key, value = c.Next() {
			all[string(key)] = bytes.Clone(value)
		}
	})
	return all
}

func (s *Store) read(kind string, use func(*bbolt.Bucket)) {
	_ = s.db.View(func(tx *bbolt.Tx) error { // fails only after Close
		if b := tx.Bucket([]byte(kind)); b != nil {
			use(b)
		}
		return nil
	})
}

// UpdateRecord implements images.RecordStore.
func (s *Store) UpdateRecord(_ context.Context, kind, key string, change func([]byte) ([]byte, error)) error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists([]byte(kind))
		if err != nil {
			return err
		}
		value, err := change(b.Get([]byte(key)))
		switch {
		case err != nil:
			return err
		case value == nil:
			return b.Delete([]byte(key))
		}
		return b.Put([]byte(key), value)
	})
}
