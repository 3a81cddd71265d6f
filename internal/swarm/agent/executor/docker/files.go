package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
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

// writeFiles creates the files of a task whose container will have the configuration host, and returns their
// mounts.
func (e *Executor) writeFiles(
	ctx context.Context, t *swarmv1.Task, given []executor.File, host *container.HostConfig,
) ([]mount.Mount, error) {
	if len(given) == 0 {
		return nil, nil
	}
	ids, err := e.ownersOf(ctx, host)
	if err != nil {
		return nil, err
	}
	return e.files.write(t, given, ids)
}

// labelFiles gives mounted files the SELinux label of the task's created container, if it has one. Otherwise
// the container could not open them.
//
// The engine does that only for Binds with the option Z. Those keep the noexec of /run, cannot have a colon in
// their target, and become an empty directory if their source is missing.
func (e *Executor) labelFiles(ctx context.Context, t *swarmv1.Task, mounted []mount.Mount) error {
	if len(mounted) == 0 {
		return nil
	}
	c, err := e.findAndKeep(ctx, t)
	if err != nil || c == nil || c.MountLabel == "" {
		return err
	}
	for _, m := range mounted {
		if err := setSELinuxLabel(m.Source, c.MountLabel); err != nil {
			return fmt.Errorf("file %s: set the SELinux label %s: %w", m.Target, c.MountLabel, err)
		}
	}
	return nil
}

func fileMount(source, target string) mount.Mount {
	// A recursive read-only mount would keep the noexec of /run, and configs may be scripts.
	options := &mount.BindOptions{ReadOnlyNonRecursive: true}
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: true, BindOptions: options}
}

// write creates a task's files, unless an earlier call has completed this.
func (f *files) write(t *swarmv1.Task, given []executor.File, ids owners) ([]mount.Mount, error) {
	folder := folderOf(t)
	if folder == "" {
		return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("%q is not a valid task ID", t.GetId()))
	}
	if err := f.prepare(); err != nil {
		return nil, fmt.Errorf("create the folder for secrets and configs: %w", err)
	}
	dir := filepath.Join(f.dir, folder)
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

func writeAll(dir string, given []executor.File, ids owners) error {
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

func writeFile(path string, file executor.File, ids owners) error {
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
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("it belongs to user %d:%d, and skep is not allowed to change owners here (CAP_CHOWN)", uid, gid))
	}
	return os.Chown(path, uid, gid)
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

// clean removes the files of unwanted tasks.
func (f *files) clean(unwanted func(nodeID, taskID string) bool) error {
	if f.dir == "" {
		return nil
	}
	entries, err := os.ReadDir(f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, entry := range entries {
		nodeID, taskID, ok := strings.Cut(strings.TrimSuffix(entry.Name(), partialSuffix), ".")
		if ok && unwanted(nodeID, taskID) {
			errs = append(errs, os.RemoveAll(filepath.Join(f.dir, entry.Name())))
		}
	}
	return errors.Join(errs...)
}
