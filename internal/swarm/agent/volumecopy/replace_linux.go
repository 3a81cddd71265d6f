package volumecopy

import (
	"cmp"
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// replacement is new data for a volume or a directory, from an import or a standby. It deletes nothing: the former data
// of a volume becomes another volume, and a directory must have none.
type replacement struct {
	*Server
	archive.Destination
	name   string
	labels map[string]string
	// cleanUp removes Dir, and lets the next operation on the volume begin.
	cleanUp func()
}

// importTar replaces a volume by the tar archive in a request, and responds with the name of the older copy.
func (s *Server) importTar(w http.ResponseWriter, r *http.Request) error {
	ctx, name := r.Context(), r.URL.Query().Get("name")
	body := newRequestBody(ctx, w, r, clientTimeout)
	if err := checkName(name); err != nil {
		return err
	}
	next, err := s.prepareReplacement(ctx, name, stackLabel(map[string]string{swarmv1.LabelStack: r.URL.Query().Get("stack")}))
	if err != nil {
		return err
	}
	defer next.cleanUp()
	if err := next.Import(ctx, body, name); err != nil {
		return err
	}
	older, err := next.commit(ctx)
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, older)
}

// stackLabel returns only the label of a volume that names its stack.
func stackLabel(labels map[string]string) map[string]string {
	if labels[swarmv1.LabelStack] == "" {
		return nil
	}
	return map[string]string{swarmv1.LabelStack: labels[swarmv1.LabelStack]}
}

// prepareReplacement makes an empty directory for the new data, on the right file system. labels are for a new volume.
func (s *Server) prepareReplacement(ctx context.Context, name string, labels map[string]string) (*replacement, error) {
	in, err := s.findStorage(ctx)
	if err != nil {
		return nil, err
	}
	end, err := s.staging.begin(ctx, name, operation{}, func(string) bool { return false })
	if err != nil {
		return nil, err
	}
	next := &replacement{Server: s, Destination: archive.Destination{Owner: in.owner()}, name: name, labels: labels}
	next.cleanUp = func() {
		_ = os.RemoveAll(next.Dir) // or else the next attempt or sweep does
		s.staging.drop(name)
		end()
	}
	if localvolume.IsDirectory(name) {
		err = next.prepareDirectory(ctx, in)
	} else {
		err = next.prepareVolume(ctx)
	}
	if err == nil {
		next.Reserve, err = makeDir(next.Dir)
	}
	if err != nil {
		next.cleanUp()
	}
	return next, err
}

func (r *replacement) prepareDirectory(ctx context.Context, in *storage) error {
	resolved, _ := filepath.EvalSymlinks(r.name) // empty if the directory is missing
	r.Volume = cmp.Or(resolved, r.name)
	switch data, err := r.machine.Directory(ctx, r.name); {
	case err != nil:
		return immovableError(err.Error())
	case !data.Empty:
		return immovableError("the directory " + r.name + " has files there; move it away first")
	case slices.Contains(in.mountPoints, r.Volume):
		return immovableError(r.name + " is a mount point, which cannot be filled in one step; mount its disk " +
			"elsewhere, and make the path a link to an empty directory on it")
	}
	r.Dir = r.Volume + "." + stagingName
	return os.RemoveAll(r.Dir)
}

func (r *replacement) prepareVolume(ctx context.Context) error {
	v, err := r.findUnused(ctx, r.name)
	if err == nil && v.hasOwnMount() { // the staging area is in the volume's directory
		v, err = r.engine.create(ctx, v, r.labels)
	}
	if err != nil {
		return err
	}
	data, err := r.staging.create(v.stagingArea(r.name), r.name, "")
	r.Dir, r.Volume = data.dir, v.dataDir()
	return err
}

func (r *replacement) tree() string { return filepath.Join(r.Dir, archive.TreeName) }

// commit installs the staged tree, and returns the name of the volume with the former data, or "". The volume keeps its
// token, so its record is right before and after the one system call that changes it.
func (r *replacement) commit(ctx context.Context) (older string, err error) {
	if localvolume.IsDirectory(r.name) {
		return "", cmp.Or(unix.Rename(r.tree(), r.Volume), syncDirs(filepath.Dir(r.Volume)))
	}
	v, err := r.findUnused(ctx, r.name)
	if err != nil {
		return "", err
	}
	if former, _ := localdata.Examine(v.dataDir()); former.Empty {
		return "", r.fill(ctx, v, r.Dir, r.labels)
	}
	aside := v
	former, err := archive.Measure(ctx, v.dataDir(), func(archive.Size) bool { return false })
	for at := time.Unix(0, former.LastChange); err == nil && aside.exists; at = at.Add(time.Second) {
		aside, err = r.find(ctx, localvolume.OlderName(r.name, at))
	}
	// The new data passes through the other volume, so that the former data is never in a staging directory.
	if err == nil {
		err = r.fill(ctx, aside, r.Dir, stackLabel(v.labels))
	}
	if err != nil {
		return "", err
	}
	return aside.name, r.swap(ctx, v, aside.dataDir())
}
