package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// replacement is new data for a volume or a directory, from an import or a standby. It deletes only expendable data.
// Other former data of a volume becomes another volume, and that of a path is renamed.
type replacement struct {
	*Server
	archive.Destination
	name   string
	labels map[string]string
	former localvolume.Former
	// cleanUp removes Dir, and lets the next operation on the volume begin.
	cleanUp func()
}

// importTar replaces some parts by the tar archive in a request. It stages all of them, and checks the archive, before
// it replaces any.
func (s *Server) importTar(w http.ResponseWriter, r *http.Request) error {
	ctx, query := r.Context(), r.URL.Query()
	parts := []Part{{Name: query.Get("name"), From: query.Get("name")}}
	_ = json.Unmarshal([]byte(query.Get("parts")), &parts) // older managers send only the name
	labels := stackLabel(map[string]string{swarmv1.LabelStack: query.Get("stack")})
	var all []*replacement
	destinations := map[string]archive.Destination{}
	for _, part := range parts {
		if err := checkName(part.Name); err != nil {
			return err
		}
		next, err := s.prepareReplacement(ctx, part.Name, labels, part.SetsAside)
		if err != nil {
			return err
		}
		defer next.cleanUp()
		all, destinations[part.From] = append(all, next), next.Destination
	}
	if len(destinations) < len(parts) {
		return dockerapi.Invalid("two volumes would get the same data of the archive")
	}
	err := archive.Import(ctx, newRequestBody(ctx, w, r, clientTimeout), destinations)
	for i := 0; i < len(all) && err == nil; i++ {
		_, err = s.findUnused(ctx, all[i].name) // a container may have started during the upload
	}
	// From here on, a broken connection must not leave a part of the data replaced.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), workTimeout)
	defer cancel()
	older := make([]string, len(all))
	for i := 0; i < len(all) && err == nil; i++ {
		if older[i], err = all[i].commit(ctx); err != nil && i > 0 {
			err = fmt.Errorf("only a part of the data is replaced, so import again before its services start: %w", err)
		}
	}
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, strings.Join(older, "\n"))
}

// stackLabel returns only the label of a volume that names its stack.
func stackLabel(labels map[string]string) map[string]string {
	if labels[swarmv1.LabelStack] == "" {
		return nil
	}
	return map[string]string{swarmv1.LabelStack: labels[swarmv1.LabelStack]}
}

// prepareReplacement makes an empty directory for the new data, on the right file system. labels are for a new volume.
// setsAside is Part.SetsAside.
func (s *Server) prepareReplacement(
	ctx context.Context, name string, labels map[string]string, setsAside bool,
) (*replacement, error) {
	end, err := s.staging.begin(ctx, name, operation{}, func(string) bool { return false })
	if err != nil {
		return nil, err
	}
	next := &replacement{Server: s, name: name, labels: labels}
	next.cleanUp = func() {
		_ = removeStaged(next.Dir) // or else the next attempt or sweep does
		s.staging.drop(name)
		end()
	}
	if err = next.prepare(ctx, setsAside); err != nil {
		next.cleanUp()
	}
	return next, err
}

func (r *replacement) prepare(ctx context.Context, setsAside bool) error {
	v, err := r.findUnused(ctx, r.name)
	if err != nil {
		return err
	}
	if former, _ := localdata.Examine(v.dataDir()); v.path != "" && !former.Empty && !setsAside {
		return immovableError(r.name + " has files there that are no known copy of this data; move it away first")
	}
	data, err := r.stageFor(ctx, v, "", r.labels)
	if err != nil {
		return err
	}
	r.Dir, r.Volume, r.Owner = data.dir, v.dataDir(), v.owner()
	_, r.Reserve, err = v.space()
	return err
}

func (r *replacement) tree() string { return filepath.Join(r.Dir, archive.TreeName) }

// commit installs the staged tree, and returns the volume or path with the former data, or "". A volume keeps its
// token, so its record is right before and after the one system call that changes it.
func (r *replacement) commit(ctx context.Context) (older string, err error) {
	v, err := r.findUnused(ctx, r.name)
	if err != nil {
		return "", err
	}
	if v.path != "" {
		return v.replacePath(ctx, r.Dir, r.former)
	}
	if former, _ := localdata.Examine(v.dataDir()); former.Empty {
		return "", r.fill(ctx, v, r.Dir, r.labels)
	}
	aside := v
	former, err := archive.Measure(ctx, v.dataDir(), nil)
	if err == nil && r.former.Expendable != 0 && former.LastChange == r.former.Expendable {
		return "", r.swap(ctx, v, r.tree())
	}
	for at := cmp.Or(r.former.Since, time.Unix(0, former.LastChange)); err == nil && aside.exists; at = at.Add(time.Second) {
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
