package volumecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
)

// maxPadding is the most bytes that are read after the end of a tar archive.
const maxPadding = 1 << 20

// receiveFiles stages all of a tar archive, and only then changes the volume.
func (s *Server) receiveFiles(w http.ResponseWriter, r *http.Request, name string) (kept []string, err error) {
	ctx, isNew := r.Context(), dockerapi.Bool(r, "fill")
	end, err := s.staging.begin(ctx, name, operation{}, func(string) bool { return false })
	if err != nil {
		return nil, err
	}
	defer end()
	labels := map[string]string{swarmv1.LabelStack: r.URL.Query().Get("stack")}
	v, err := s.find(ctx, name)
	if err == nil && v.path != "" {
		err = immovableError("the volume has its files in " + v.path + ", which gets no files of a project")
	}
	if err == nil && isNew && v.hasOwnMount() { // the staging area is in the volume's directory
		v, err = s.create(ctx, v, labels)
	}
	if err != nil {
		return nil, err
	}
	_, reserve, spaceErr := v.space()
	data, err := s.staging.create(v.stagingArea(name), name, "")
	defer s.staging.drop(name)
	defer os.RemoveAll(data.dir)
	if err := errors.Join(spaceErr, err); err != nil {
		return nil, err
	}
	project := archive.Project{OnlySupplied: !isNew}
	project.Destination = archive.Destination{Dir: data.dir, Volume: v.dataDir(), Reserve: reserve, Owner: v.owner()}
	body := newRequestBody(ctx, w, r, leaderTimeout)
	if err := project.Stage(ctx, body); err != nil {
		return nil, err
	}
	// A sender that fails may still close its archive, but not its request.
	if _, err := io.Copy(io.Discard, io.LimitReader(r.Body, maxPadding)); err != nil {
		return nil, err
	}
	if isNew {
		return nil, s.fill(ctx, v, data.dir, labels)
	}
	return project.Merge(ctx)
}

// fill makes the tree in dir the contents of a volume. Unlike an exchange, a rename fails if the volume has any file.
func (s *Server) fill(ctx context.Context, v *volume, dir string, labels map[string]string) error {
	v, err := s.create(ctx, v, labels)
	if err != nil {
		return err
	}
	if err := s.engine.checkUnused(ctx, v); err != nil {
		return err
	}
	if err := unix.Rename(filepath.Join(dir, archive.TreeName), v.dataDir()); err != nil {
		return fmt.Errorf("fill the volume: %w", err)
	}
	return syncDirs(filepath.Dir(v.dataDir()), v.volumes, dir)
}
