package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/swarm/agent/freezer"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// tarExport is an export in the making. A source is read from its snapshot, or else from a staged copy, or in place.
type tarExport struct {
	*outgoing
	sizes   map[*source]archive.Size // before the freeze
	staged  []*source
	inPlace map[*source]error // with the error for the case that the source changes
}

// sendTar responds with a tar archive of some volumes at one moment.
func (s *Server) sendTar(w http.ResponseWriter, r *http.Request) error {
	o, err := s.newOutgoing(r, freezer.Limit)
	if err != nil {
		return err
	}
	defer o.close()
	ctx, e := r.Context(), &tarExport{outgoing: o, sizes: map[*source]archive.Size{}, inPlace: map[*source]error{}}
	var export volumestatus.Export
	err = retryWithoutSnapshot(func() (err error) {
		if err := e.plan(ctx); err != nil {
			return err
		}
		export.Frozen, err = o.take(ctx, e.staged, func(s *source, send func(io.Writer) error) error {
			return archive.Pipe(ctx, s.Work, s.Reserve, send)
		})
		return err
	})
	if err != nil {
		return err
	}
	var contents archive.Contents
	var trees []string
	for _, s := range o.sources {
		tree := cmp.Or(s.Snapshot, s.Root)
		if slices.Contains(e.staged, s) {
			tree = filepath.Join(s.Work, archive.TreeName)
		}
		contents.Names, trees = append(contents.Names, s.name), append(trees, tree)
		export.Size += e.sizes[s].Bytes
	}
	_ = json.Unmarshal([]byte(r.URL.Query().Get("anonymous")), &contents.Anonymous) // older managers send none
	description, _ := json.Marshal(export)                                          // it cannot fail
	w.Header().Set(volumestatus.ExportHeader, string(description))
	s.stream(w, clientTimeout, func(out io.Writer) error {
		err := archive.WriteTar(ctx, out, contents, trees, o.storage.owner(), func() error { return e.checkUnchanged(ctx) })
		if errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(e.checkUnchanged(ctx), err)
		}
		return err
	})
	return nil
}

// plan decides how each source is read, before anything is written.
func (e *tarExport) plan(ctx context.Context) error {
	for _, s := range e.sources {
		if slices.Contains(e.staged, s) {
			continue
		}
		flushErr := s.Flush()
		size, sizeErr := archive.Measure(ctx, s.Root, nil)
		writers, err := e.writers(ctx, []*source{s})
		if err := cmp.Or(flushErr, sizeErr, err); err != nil {
			return err
		}
		e.sizes[s] = size
		delete(e.inPlace, s)
		switch {
		case s.subvolume != "":
		case len(writers) == 0:
			e.inPlace[s] = errOtherWriter
		case e.findRoom(s):
			e.staged = append(e.staged, s)
		default:
			e.inPlace[s] = immovableError(fmt.Sprintf("%s is being written to, and its node has no room for a second copy "+
				"of its %s; stop its services for the export, or move it to another node", s.name, units.BytesSize(float64(size.Bytes))))
			if !s.IsSettled(size) {
				return e.inPlace[s]
			}
		}
	}
	return nil
}

// findRoom gives a source a directory with room for a copy, if possible on its own file system.
func (e *tarExport) findRoom(s *source) bool {
	hasRoom := func(data *stagedData, err error) bool {
		if err != nil || s.workIn(data.dir) != nil {
			return false
		}
		free, _, _ := spaceOf(s.Work) // zero after an error
		for _, other := range e.staged {
			if e.storage.mountPointOf(other.Work) == e.storage.mountPointOf(s.Work) {
				free -= e.sizes[other].Bytes
			}
		}
		return free-s.Reserve > e.sizes[s].Bytes
	}
	return hasRoom(e.stageNear(s.Root)) || hasRoom(e.stageIn(e.workArea(e.storage)))
}

// checkUnchanged returns an error if a source that is read in place has changed since before the freeze.
func (e *tarExport) checkUnchanged(ctx context.Context) error {
	for s, changed := range e.inPlace {
		if now, err := archive.Measure(ctx, s.Root, nil); err != nil || now.Versions != e.sizes[s].Versions {
			return cmp.Or(err, changed)
		}
	}
	return nil
}
