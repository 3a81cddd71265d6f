package hub

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/skep/skep/internal/lib/format"
)

// lockTimeout is how long to wait for another process to release the file, such as one that is being
// replaced.
const lockTimeout = 2 * time.Second

// openStore opens or creates the file at path.
func openStore(path string, limits Limits) (*store, error) {
	if path == "" {
		return nil, errors.New("no database file: set --data")
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("create the directory of the database file: %w", err)
	}
	db, err := openFile(path)
	if err != nil {
		return nil, err
	}
	return &store{db: db, limits: limits.withDefaults()}, nil
}

// openFile verifies the whole file before it is used. A damaged file makes bbolt panic or the memory
// map fault; both are returned as errors.
func openFile(path string) (db *bbolt.DB, err error) {
	old := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(old)
	defer func() {
		if broken := recover(); broken != nil {
			db, err = nil, corrupt(path, fmt.Errorf("%v", broken))
		}
	}()
	db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%s is in use: another skep hub runs with it; stop that one or set another file with --data", path)
	case errors.Is(err, os.ErrPermission), errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.EISDIR):
		return nil, fmt.Errorf("open the hub's file: %w", err)
	case err != nil:
		return nil, corrupt(path, err)
	}
	if err = check(db); err == nil {
		err = prepare(db)
	}
	if err != nil {
		db.Close()
		return nil, corrupt(path, err)
	}
	return db, nil
}

func corrupt(path string, err error) error {
	if errors.Is(err, format.ErrNewer) {
		return err
	}
	return fmt.Errorf("%s cannot be used as the hub's file, it is damaged or another program's: %w; move it away to start empty (engines announce themselves again, but clusters need new tokens), or restore a copy", path, err)
}

// check reads every page. bbolt does so in a separate goroutine, where a fault would end the
// process; a truncated file is therefore detected first.
func check(db *bbolt.DB) error {
	return db.View(func(tx *bbolt.Tx) error {
		info, err := os.Stat(db.Path())
		if err != nil {
			return err
		}
		if info.Size() < tx.Size() {
			return fmt.Errorf("it has %d bytes instead of %d", info.Size(), tx.Size())
		}
		var first error
		for err := range tx.Check() {
			if first == nil {
				first = err
			}
		}
		return first
	})
}

// prepare creates the buckets of a new file, and rejects a file of another program.
func prepare(db *bbolt.DB) error {
	ready := false
	err := db.View(func(tx *bbolt.Tx) error {
		meta := tx.Bucket(metaBucket)
		if meta == nil {
			if k, _ := tx.Cursor().First(); k != nil {
				return errors.New("it holds no tables of a hub")
			}
			return nil
		}
		got := string(meta.Get(formatKey))
		if err := format.Check(db.Path(), got, header); err != nil {
			return err
		}
		if got != header {
			return fmt.Errorf("its format is %q and not %q", got, header)
		}
		if tx.Bucket(clustersBucket) == nil || tx.Bucket(addressesBucket) == nil {
			return errors.New("a table is missing")
		}
		ready = true
		return nil
	})
	if err != nil || ready {
		return err
	}
	return db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{metaBucket, clustersBucket, addressesBucket} {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		return tx.Bucket(metaBucket).Put(formatKey, []byte(header))
	})
}
