package volumecopy

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// removeTest is Node.RemoveTest. It deletes only what has the name of the test in its own, and empty directories above that.
func (s *Server) removeTest(ctx context.Context, test string, paths, parents []string) error {
	isForeign := func(path string) bool {
		return !localvolume.IsDirectory(path) || path != filepath.Clean(path) || !strings.HasSuffix(path, "."+test)
	}
	if !skeplabel.IsTestStack(test) || slices.ContainsFunc(paths, isForeign) {
		return dockerapi.Invalid("only the data of a test can be removed")
	}
	var containers []struct{ ID string }
	if err := s.engine.list(ctx, "/containers/json", "label", swarmv1.LabelStack+"="+test, &containers); err != nil {
		return err
	}
	if len(containers) > 0 {
		return immovableError("it still has containers of the test")
	}
	if err := s.removeTestVolumes(ctx, test); err != nil {
		return err
	}
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
		for dir := filepath.Dir(path); dir != "/" && slices.Contains(parents, dir); dir = filepath.Dir(dir) {
			_ = unix.Rmdir(dir) // it stays if it has got other files
		}
	}
	return nil
}

func (s *Server) removeTestVolumes(ctx context.Context, test string) error {
	var listed struct{ Volumes []struct{ Name string } }
	if err := s.engine.list(ctx, "/volumes", "name", test, &listed); err != nil {
		return err
	}
	for _, v := range listed.Volumes {
		if skeplabel.TestOf(v.Name) != test {
			continue
		}
		if err := s.engine.call(ctx, http.MethodDelete, "/volumes/"+v.Name, nil, nil, nil); err != nil && !errdefs.IsNotFound(err) {
			return engineError(err)
		}
	}
	return nil
}

// list decodes a list of the engine with one filter. It includes stopped containers.
func (e localEngine) list(ctx context.Context, path, filter, value string, into any) error {
	filters, _ := json.Marshal(map[string][]string{filter: {value}}) // it cannot fail
	if err := e.call(ctx, http.MethodGet, path, url.Values{"all": {"1"}, "filters": {string(filters)}}, nil, into); err != nil {
		return engineError(err)
	}
	return nil
}
