// Package taskfiles keeps the secrets and configs of a node's tasks as files that containers mount. It never writes
// them to a disk.
package taskfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
)

// Store is a directory in memory. It has one folder per task, named NODE.TASK, with one file per secret or config.
// A restarted agent finds them there.
type Store struct {
	dir   string
	ready sync.Mutex // held while dir is created, which is fast
}

// New returns a Store in dir, which is created for the first file. If dir is "", Write fails.
func New(dir string) *Store { return &Store{dir: dir} }

// partialSuffix marks the folder of a task whose files are still being written.
const partialSuffix = ".partial"

func fileMount(source, target string) mount.Mount {
	// A recursive read-only mount would keep the noexec of /run, and configs may be scripts.
	options := &mount.BindOptions{ReadOnlyNonRecursive: true}
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: true, BindOptions: options}
}

// Write creates a task's files, unless an earlier call has completed this, and returns their mounts.
func (s *Store) Write(t *swarmv1.Task, given []executor.File, ids Owners) ([]mount.Mount, error) {
	folder := folderOf(t)
	if folder == "" {
		return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("%q is not a valid task ID", t.GetId()))
	}
	if err := s.prepare(); err != nil {
		return nil, fmt.Errorf("create the folder for secrets and configs: %w", err)
	}
	dir := filepath.Join(s.dir, folder)
	all := make([]mount.Mount, len(given))
	for i, file := range given {
		all[i] = fileMount(filepath.Join(dir, strconv.Itoa(i)), file.Path)
	}
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return all, err
	}
	if err := writeAll(dir+partialSuffix, given, ids); err != nil {
		return nil, err
	}
	return all, os.Rename(dir+partialSuffix, dir)
}

func writeAll(dir string, given []executor.File, ids Owners) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for i, file := range given {
		if err := writeFile(filepath.Join(dir, strconv.Itoa(i)), file, ids); err != nil {
			return fmt.Errorf("file %s: %w", file.Path, err)
		}
	}
	return nil
}

func writeFile(path string, file executor.File, ids Owners) error {
	uid, err := ids.users.onMachine(file.UID)
	if err != nil {
		return err
	}
	gid, err := ids.groups.onMachine(file.GID)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path, file.Data, 0o600); err != nil {
		return err
	}
	// The mode comes first: after chown, this process may not be allowed to change it.
	if err := os.Chmod(path, file.Mode.Perm()); err != nil {
		return err
	}
	if uid == os.Geteuid() && gid == os.Getegid() {
		return nil
	}
	if !canChown() {
		return errdefs.ErrPermissionDenied.WithMessage(
			fmt.Sprintf("it belongs to user %d:%d, and skep is not allowed to change owners here (CAP_CHOWN)", uid, gid))
	}
	return os.Chown(path, uid, gid)
}

// prepare ensures that dir exists, is private and is in memory.
func (s *Store) prepare() error {
	s.ready.Lock()
	defer s.ready.Unlock()
	if s.dir == "" {
		return errdefs.ErrFailedPrecondition.WithMessage("this node has no folder for secrets and configs")
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	if err := ensureTmpfs(s.dir); err != nil {
		return err
	}
	return os.Chmod(s.dir, 0o700)
}

// folderOf returns the name of a task's folder, or "" if the IDs are not safe in a path.
func folderOf(t *swarmv1.Task) string {
	if t.GetId() == "" || strings.ContainsAny(t.GetNodeId()+t.GetId(), "./") {
		return ""
	}
	return t.GetNodeId() + "." + t.GetId()
}

// Remove removes a task's files, if it has any.
func (s *Store) Remove(t *swarmv1.Task) error {
	folder := folderOf(t)
	if s.dir == "" || folder == "" {
		return nil
	}
	dir := filepath.Join(s.dir, folder)
	return errors.Join(os.RemoveAll(dir), os.RemoveAll(dir+partialSuffix))
}

// Clean removes the files of unwanted tasks.
func (s *Store) Clean(unwanted func(nodeID, taskID string) bool) error {
	if s.dir == "" {
		return nil
	}
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, entry := range entries {
		nodeID, taskID, ok := strings.Cut(strings.TrimSuffix(entry.Name(), partialSuffix), ".")
		if ok && unwanted(nodeID, taskID) {
			errs = append(errs, os.RemoveAll(filepath.Join(s.dir, entry.Name())))
		}
	}
	return errors.Join(errs...)
}
