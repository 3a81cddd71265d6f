package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// engineTimeout limits a request to the engine.
	engineTimeout = time.Minute
	// A copy leaves reserveShare of the target's file system free, but at most maxReserve bytes.
	reserveShare = 0.05
	maxReserve   = 1 << 30
	// stagingName is the name of the directory that has staged data.
	stagingName = "skep-staging"
)

// immovableError says why a volume cannot be copied from or to this node.
type immovableError string

func (e immovableError) Error() string { return string(e) }

func (immovableError) Unwrap() error { return errdefs.ErrConflict }

// localEngine finds the directories of the volumes of this machine's engine.
type localEngine struct{ *engine.Engine }

// storage is the data directory of an engine. Its paths have no symbolic links.
type storage struct {
	root, volumes string
	userMapping   string
	mountPoints   []string
}

// volume is a volume of the local driver, a directory or a file, or the place for one.
type volume struct {
	*storage
	name   string
	exists bool
	labels map[string]string
	// cannotReceive is Usage.CannotReceive.
	cannotReceive string
	// engineDir is the directory _data of a volume that the engine has, and isBound is set if its driver options make the
	// engine mount another directory there.
	engineDir string
	isBound   bool

	// The other fields are empty for a volume that has its files in the engine's directory. path is where the files are,
	// without symbolic links, and nearest is its longest part that exists.
	path, nearest string
	isMountPoint  bool
}

func (e localEngine) call(ctx context.Context, method, path string, query url.Values, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	return e.Call(ctx, engine.Request{Method: method, Path: path, Query: query, Unversioned: true}, in, out)
}

// engineError drops the status of an engine's error, which managers would take for the Server's own.
func engineError(err error) error {
	return errors.New("its engine has failed: " + err.Error())
}

func (e localEngine) storage(ctx context.Context) (*storage, error) {
	var info struct {
		ID, DockerRootDir string
		SecurityOptions   []string
	}
	if err := e.call(ctx, http.MethodGet, "/info", nil, nil, &info); err != nil {
		return nil, engineError(err)
	}
	if slices.Contains(info.SecurityOptions, "name=rootless") {
		return nil, immovableError("its engine is rootless")
	}
	root, rootErr := filepath.EvalSymlinks(info.DockerRootDir)
	volumes, volumesErr := filepath.EvalSymlinks(filepath.Join(root, "volumes"))
	// In a container, the path may be that of another engine. Engines before version 23 have no such file.
	id, idErr := os.ReadFile(filepath.Join(root, "engine-id"))
	otherEngine := idErr == nil && strings.TrimSpace(string(id)) != info.ID
	if errors.Join(rootErr, volumesErr) != nil || otherEngine || !filepath.IsAbs(root) {
		return nil, immovableError("its skep daemon does not see the engine's directory " + info.DockerRootDir)
	}
	s := &storage{root: root, volumes: volumes}
	if slices.Contains(info.SecurityOptions, "name=userns") {
		s.userMapping = filepath.Base(info.DockerRootDir)
	}
	mounts, err := localdata.Mounts()
	s.mountPoints = slices.Sorted(maps.Keys(mounts))
	return s, err
}

func (s *storage) owner() (o archive.Owner) {
	_, _ = fmt.Sscanf(s.userMapping, "%d.%d", &o.RootUID, &o.RootGID) // empty without userns-remap
	return o
}

func (s *storage) checkUserMapping(ofSource string) error {
	if ofSource == s.userMapping {
		return nil
	}
	return immovableError(fmt.Sprintf("the engines map users differently: userns-remap is %s here and %.40s on "+
		"the source", cmp.Or(s.userMapping, "off"), cmp.Or(ofSource, "off")))
}

func isWithin(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// mountPointOf returns the mount point of a path that has no symbolic links.
func (s *storage) mountPointOf(path string) string {
	for _, point := range slices.Backward(s.mountPoints) {
		if isWithin(path, point) {
			return point
		}
	}
	return "/"
}

// hasOwnMount reports whether the volumes are on another mount than the engine's directory. Files cannot be
// renamed from one to the other then.
func (s *storage) hasOwnMount() bool { return s.mountPointOf(s.volumes) != s.mountPointOf(s.root) }

// stagingArea returns the directory for the staged data of a volume. The engine takes each directory in s.volumes
// for a volume when it starts, so if they have their own mount, the only place is beside the volume's data.
func (s *storage) stagingArea(volume string) string {
	if s.hasOwnMount() && !localvolume.IsDirectory(volume) {
		return filepath.Join(s.volumes, volume, stagingName)
	}
	return filepath.Join(s.root, stagingName)
}

// stagingAreas returns all directories that may have staged data.
func (s *storage) stagingAreas() ([]string, error) {
	areas := []string{filepath.Join(s.root, stagingName)}
	if !s.hasOwnMount() {
		return areas, nil
	}
	entries, err := os.ReadDir(s.volumes)
	for _, entry := range entries {
		if entry.IsDir() {
			areas = append(areas, filepath.Join(s.volumes, entry.Name(), stagingName))
		}
	}
	return areas, err
}

// space returns the free bytes of the volume's file system, and how many of them a copy must leave.
func (v *volume) space() (free, reserve int64, err error) {
	return spaceOf(cmp.Or(v.nearest, v.volumes))
}

// makeDir creates a directory if it is missing, and returns how many bytes a copy must leave free there.
func makeDir(dir string) (reserve int64, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	_, reserve, err = spaceOf(dir)
	return reserve, err
}

func spaceOf(dir string) (free, reserve int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, 0, fmt.Errorf("read the free space of %s: %w", dir, err)
	}
	size := float64(fs.Blocks) * float64(fs.Bsize)
	return int64(fs.Bavail) * int64(fs.Bsize), int64(min(size*reserveShare, maxReserve)), nil
}

// findVolume is find for a volume of the engine. If its files are elsewhere on the machine, it is that directory in all
// but its name.
func (s *Server) findVolume(ctx context.Context, in *storage, name string) (*volume, error) {
	found, err := s.engine.lookUp(ctx, name)
	if err != nil {
		return nil, err
	}
	if found == nil {
		return &volume{storage: in, name: name}, nil
	}
	if found.Driver != "local" {
		return nil, immovableError("the volume has the driver " + found.Driver)
	}
	dir := localdata.DirectoryOf(found)
	if !filepath.IsAbs(dir) {
		return nil, immovableError("the volume is a file system that the engine mounts; mount that on the machine, and " +
			"bind the volume to its directory")
	}
	if !exists(found.Mountpoint) {
		return nil, immovableError("its skep daemon does not see the volume's directory " + found.Mountpoint)
	}
	v := &volume{storage: in, name: name, exists: true, labels: found.Labels, engineDir: found.Mountpoint}
	v.isBound = dir != found.Mountpoint
	if v.isBound || !v.hasUsualPlace() {
		return v, s.locate(ctx, v, filepath.Clean(dir))
	}
	if len(found.Options) > 0 {
		// Only their names: values may have passwords.
		names := strings.Join(slices.Sorted(maps.Keys(found.Options)), ", ")
		v.cannotReceive = "other files cannot take the place of those in a volume with driver options (" + names + ")"
	}
	return v, in.checkTree(name, v.dataDir())
}

func (v *volume) dataDir() string { return cmp.Or(v.path, filepath.Join(v.volumes, v.name, "_data")) }

// hasUsualPlace reports whether neither a link nor a mount leads the engine's directory of a volume elsewhere.
func (v *volume) hasUsualPlace() bool {
	resolved, _ := filepath.EvalSymlinks(v.engineDir) // a broken link leads elsewhere
	return resolved == v.dataDir() && v.mountPointOf(resolved) == v.mountPointOf(v.volumes)
}

// create creates a volume of the engine unless it exists, and returns it.
func (s *Server) create(ctx context.Context, v *volume, labels map[string]string) (*volume, error) {
	if v.exists {
		return v, nil
	}
	request := map[string]any{"Name": v.name, "Driver": "local", "Labels": labels}
	if err := s.engine.call(ctx, http.MethodPost, "/volumes/create", nil, request, nil); err != nil {
		return nil, engineError(err)
	}
	return s.find(ctx, v.name)
}

// checkUnused returns an error if a container that runs or is paused mounts a volume.
func (e localEngine) checkUnused(ctx context.Context, v *volume) error {
	if err := e.checkContainers(ctx, v, true); err != nil {
		return err
	}
	// The engine would give the next container the directory that it has mounted already, and not a new one.
	if !v.isBound {
		return nil
	}
	mounts, err := localdata.Mounts()
	if err != nil {
		return err
	}
	if _, isMounted := mounts[filepath.Join(v.volumes, v.name, "_data")]; isMounted {
		return errdefs.ErrConflict.WithMessage("the engine still has the volume mounted; if no container runs with it, restart the engine")
	}
	return nil
}

// checkContainers is checkUnused, with or without the containers of tasks. A mount of a part of a directory counts, but
// none of its parents: tools that manage a machine mount all of it.
func (e localEngine) checkContainers(ctx context.Context, v *volume, withTasks bool) error {
	query := url.Values{}
	if v.path == "" {
		filters, _ := json.Marshal(map[string][]string{"volume": {v.name}}) // it cannot fail
		query.Set("filters", string(filters))
	}
	var running []struct {
		ID     string
		Names  []string
		Labels map[string]string
		Mounts []container.MountPoint
	}
	if err := e.call(ctx, http.MethodGet, "/containers/json", query, nil, &running); err != nil {
		return engineError(err)
	}
	isPart := func(m container.MountPoint) bool {
		return m.Name == v.name || isWithin(m.Source, v.name) || isWithin(m.Source, v.path)
	}
	for _, c := range running {
		_, isTask := c.Labels[taskfilter.Label]
		mountsIt := v.path == "" || slices.ContainsFunc(c.Mounts, isPart)
		if !mountsIt || (isTask && !withTasks) {
			continue
		}
		state, err := e.stateOf(ctx, c.ID)
		if err != nil {
			return err
		}
		if state.Running {
			name := strings.TrimPrefix(strings.Join(c.Names, ", "), "/")
			return errdefs.ErrConflict.WithMessage("container " + name + " runs with the volume; stop it first")
		}
	}
	return nil
}

// stateOf returns the state of a container, or the zero value if it is gone. The engine's list is not enough: on a full
// disk, it goes on showing a container that has exited.
func (e localEngine) stateOf(ctx context.Context, id string) (container.State, error) {
	var found struct{ State container.State }
	err := e.call(ctx, http.MethodGet, "/containers/"+id+"/json", nil, nil, &found)
	if err != nil && !errdefs.IsNotFound(err) {
		return found.State, engineError(err)
	}
	return found.State, nil
}
