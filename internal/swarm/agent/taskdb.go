package agent

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// taskDB stores the node's tasks and their statuses, so that a restarted agent can take over its
// tasks. It never contains secrets, configs or registry passwords. It may be slightly outdated:
// until the agent has checked the engine and received the assignments, it only watches running
// tasks.
type taskDB struct {
	db *bbolt.DB
	// The content at the time of opening.
	node  *swarmv1.Node
	tasks []*swarmv1.Task
}

var (
	taskBucket   = []byte("tasks")
	statusBucket = []byte("status") // as reported by the node; the status in a stored task is what the managers knew
	nodeBucket   = []byte("node")
	nodeKey      = []byte("node")
)

// lockTimeout is how long to wait for another process that has the file open.
const lockTimeout = 5 * time.Second

// openTaskDB opens the task database and reads it. A corrupt file is renamed and replaced by an
// empty one: the managers send all of it again.
func openTaskDB(dir string, log *slog.Logger) (*taskDB, error) {
	folder := filepath.Join(dir, "worker")
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, fmt.Errorf("create the folder of the task database: %w", err)
	}
	path := filepath.Join(folder, "tasks.db")
	s, err := readTaskDB(path)
	if failed := syscall.Errno(0); err == nil || errors.As(err, &failed) || errors.Is(err, bolterrors.ErrTimeout) {
		return s, err
	}
	aside := path + ".corrupt"
	log.Error("the task database is corrupt and was set aside; running tasks go on, and the managers send their list again", "file", aside, "err", err)
	if err := os.Rename(path, aside); err != nil {
		return nil, fmt.Errorf("set the corrupt task database aside: %w", err)
	}
	return readTaskDB(path)
}

// isDiskError reports whether the disk is full, read-only or broken.
func isDiskError(err error) bool {
	return slices.ContainsFunc([]error{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO}, func(why error) bool { return errors.Is(err, why) })
}

func readTaskDB(path string) (s *taskDB, err error) {
	// A truncated file causes a fault in its mapped memory, or a panic in bbolt.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil { // closing the database now might block
			s, err = nil, fmt.Errorf("read %s: %v", path, r)
		}
	}()
	s = &taskDB{}
	if s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout}); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	err = s.db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{taskBucket, statusBucket, nodeBucket} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		return s.load(tx)
	})
	if err != nil {
		return nil, errors.Join(err, s.db.Close())
	}
	return s, nil
}

func (s *taskDB) load(tx *bbolt.Tx) error {
	if data := tx.Bucket(nodeBucket).Get(nodeKey); data != nil {
		s.node = &swarmv1.Node{}
		if err := proto.Unmarshal(data, s.node); err != nil {
			return fmt.Errorf("read this node: %w", err)
		}
	}
	return tx.Bucket(taskBucket).ForEach(func(id, data []byte) error {
		t := &swarmv1.Task{}
		if err := proto.Unmarshal(data, t); err != nil {
			return fmt.Errorf("read task %s: %w", id, err)
		}
		t.Status = &swarmv1.TaskStatus{}
		if err := proto.Unmarshal(tx.Bucket(statusBucket).Get(id), t.Status); err != nil {
			return fmt.Errorf("read the status of task %s: %w", id, err)
		}
		s.tasks = append(s.tasks, t)
		return nil
	})
}

// taskRecord is a change to be written. Fields that have not changed are nil.
type taskRecord struct {
	id      string
	removed bool
	task    *swarmv1.Task
	status  *swarmv1.TaskStatus
}

// write writes all records in one transaction. node is nil if it has not changed.
func (s *taskDB) write(node *swarmv1.Node, entries []taskRecord) error {
	return s.db.Update(func(tx *bbolt.Tx) error {
		if node != nil {
			if err := put(tx.Bucket(nodeBucket), nodeKey, node); err != nil {
				return err
			}
		}
		tasks, status := tx.Bucket(taskBucket), tx.Bucket(statusBucket)
		for _, e := range entries {
			id := []byte(e.id)
			var err error
			switch {
			case e.removed:
				err = errors.Join(tasks.Delete(id), status.Delete(id))
			case e.task != nil:
				err = errors.Join(put(tasks, id, withoutRegistryAuth(e.task)), put(status, id, e.status))
			default:
				err = put(status, id, e.status)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// withoutRegistryAuth returns the task without its registry credentials. They are not needed
// after a restart: images are pulled only once the managers have sent the task again.
func withoutRegistryAuth(t *swarmv1.Task) *swarmv1.Task {
	if t.GetSpec().GetContainer().GetPullOptions().GetRegistryAuth() == "" {
		return t
	}
	t = proto.CloneOf(t)
	t.GetSpec().GetContainer().PullOptions.RegistryAuth = ""
	return t
}

func put(b *bbolt.Bucket, key []byte, m proto.Message) error {
	data, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return b.Put(key, data)
}

func (s *taskDB) close() error { return s.db.Close() }
