package docker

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

// files manages the secrets and configs of tasks. They are in a directory in memory, which has
// one folder per task, named NODE.TASK, with one file per secret or config. A restarted agent
// finds them there.
type files struct {
	dir   string
	ready sync.Mutex // held while dir is created, which is fast
}

// partialSuffix marks the folder of a task whose files are still being written.
const partialSuffix = ".partial"

// fileMount is a file to be mounted into a container.
type fileMount struct{ source, target string }

func (m fileMount) mount() mount.Mount {
	// A recursive read-only mount would keep the noexec of /run, and configs may be scripts.
	options := &mount.BindOptions{ReadOnlyNonRecursive: true}
	return mount.Mount{Type: mount.TypeBind, Source: m.source, Target: m.target, ReadOnly: true, BindOptions: options}
}

// write creates a task's files, unless an earlier call has completed this.
func (f *files) write(t *swarmv1.Task, given []executor.File) ([]fileMount, error) {
	if len(given) == 0 {
		return nil, nil
	}
	folder := folderOf(t)
	if folder == "" {
		return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("%q is not a valid task ID", t.GetId()))
	}
	if err := f.prepare(); err != nil {
		return nil, fmt.Errorf("create the folder for secrets and configs: %w", err)
	}
	dir := filepath.Join(f.dir, folder)
	all := make([]fileMount, len(given))
	for i, file := range given {
		all[i] = fileMount{source: filepath.Join(dir, strconv.Itoa(i)), target: file.Path}
	}
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return all, err
	}
	if err := writeAll(dir+partialSuffix, given); err != nil {
		return nil, err
	}
	return all, os.Rename(dir+partialSuffix, dir)
}

func writeAll(dir string, given []executor.File) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for i, file := range given {
		if err := writeFile(filepath.Join(dir, strconv.Itoa(i)), file); err != nil {
			return fmt.Errorf("file %s: %w", file.Path, err)
		}
	}
	return nil
}

func writeFile(path string, file executor.File) error {
	uid, err := owner(file.UID)
	if err != nil {
		return err
	}
	gid, err := owner(file.GID)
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
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("it belongs to user %d:%d, and skep is not allowed to change owners here (CAP_CHOWN)", uid, gid))
	}
	return os.Chown(path, uid, gid)
}

func owner(id string) (int, error) {
	if id == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(id, 10, 31)
	if err != nil {
		return 0, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("the owner %q is not a number", id))
	}
	return int(n), nil
}

// prepare ensures that dir exists, is private and is in memory.
func (f *files) prepare() error {
	f.ready.Lock()
	defer f.ready.Unlock()
	if f.dir == "" {
		return errdefs.ErrFailedPrecondition.WithMessage("this node has no folder for secrets and configs")
	}
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	if err := ensureTmpfs(f.dir); err != nil {
		return err
	}
	return os.Chmod(f.dir, 0o700)
}

// folderOf returns the name of a task's folder, or "" if the IDs are not safe in a path.
func folderOf(t *swarmv1.Task) string {
	if t.GetId() == "" || strings.ContainsAny(t.GetNodeId()+t.GetId(), "./") {
		return ""
	}
	return t.GetNodeId() + "." + t.GetId()
}

func (f *files) remove(t *swarmv1.Task) error {
	folder := folderOf(t)
	if f.dir == "" || folder == "" {
		return nil
	}
	return errors.Join(os.RemoveAll(filepath.Join(f.dir, folder)), os.RemoveAll(filepath.Join(f.dir, folder+partialSuffix)))
}

// clean removes the files of a node's tasks, except those in keep.
func (f *files) clean(nodeID string, keep map[string]bool) error {
	if f.dir == "" {
		return nil
	}
	entries, err := os.ReadDir(f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, entry := range entries {
		taskID, own := strings.CutPrefix(strings.TrimSuffix(entry.Name(), partialSuffix), nodeID+".")
		if own && !keep[taskID] {
			errs = append(errs, os.RemoveAll(filepath.Join(f.dir, entry.Name())))
		}
	}
	return errors.Join(errs...)
}
