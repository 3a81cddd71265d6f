package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/swarm/agent/freezer"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// tarExport is an export in progress. A source is read from its snapshot, or else from a staged copy, or in place.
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
	ctx := r.Context()
	e := &tarExport{outgoing: o, sizes: map[*source]archive.Size{}, inPlace: map[*source]error{}}
	defer s.exports.leave(e)
	defer o.close()
	var export volumestatus.Export
	err = retryWithoutSnapshot(func() (err error) {
		if err := e.planBesideOthers(ctx); err != nil {
			return err
		}
		export.Frozen, err = o.take(ctx, e.staged, stagePass(ctx))
		return err
	})
	if err != nil {
		return err
	}
	s.exports.markWritten(e)
	e.send(w, r, export)
	return nil
}

func (e *tarExport) send(w http.ResponseWriter, r *http.Request, export volumestatus.Export) {
	ctx := r.Context()
	var contents archive.Contents
	var trees []string
	for _, s := range e.sources {
		tree := cmp.Or(s.Snapshot, s.Root)
		if slices.Contains(e.staged, s) {
			tree = filepath.Join(s.Work, archive.TreeName)
		}
		contents.Names = append(contents.Names, s.name)
		trees = append(trees, tree)
		export.Size += e.sizes[s].Bytes
	}
	_ = json.Unmarshal([]byte(r.URL.Query().Get("anonymous")), &contents.Anonymous) // it is optional
	description, _ := json.Marshal(export)                                          // it cannot fail
	w.Header().Set(volumestatus.ExportHeader, string(description))
	e.stream(w, clientTimeout, func(out io.Writer) error {
		err := archive.WriteTar(ctx, out, contents, trees, e.storage.owner(), func() error { return e.checkUnchanged(ctx) })
		if errors.Is(err, fs.ErrNotExist) {
			// A file has vanished. If its source has changed, that is the better explanation.
			if err := e.checkUnchanged(ctx); err != nil {
				return err
			}
		}
		return err
	})
}

// plan decides how each source is read, before anything is written.
func (e *tarExport) plan(ctx context.Context) error {
	for _, s := range e.sources {
		if slices.Contains(e.staged, s) {
			continue
		}
		if err := s.Flush(); err != nil {
			return err
		}
		size, err := archive.Measure(ctx, s.Root, nil)
		if err != nil {
			return err
		}
		writers, err := e.writers(ctx, []*source{s})
		if err != nil {
			return err
		}
		e.sizes[s] = size
		delete(e.inPlace, s)
		if s.subvolume != "" {
			continue
		}
		if len(writers) == 0 {
			e.inPlace[s] = errOtherWriter
			continue
		}
		hasRoom, err := e.claimRoom(s)
		if err != nil {
			return err
		}
		if hasRoom {
			e.staged = append(e.staged, s)
			continue
		}
		e.inPlace[s] = immovableError(fmt.Sprintf("%s is being written to, and its node has no room for a second copy "+
			"of its %s; stop its services for the export, or move it to another node", s.name, units.BytesSize(float64(size.Bytes))))
		if !s.IsSettled(size) {
			return e.inPlace[s]
		}
	}
	return nil
}

// findRoom gives a source a directory with room for a copy, if possible on its own file system. Other exports have yet to
// write the promised bytes.
func (e *tarExport) findRoom(s *source, promised int64) bool {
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
		return free-promised-s.Reserve > e.sizes[s].Bytes
	}
	return hasRoom(e.stageNear(s.Root)) || hasRoom(e.stageIn(e.workArea(e.storage)))
}

// checkUnchanged returns an error if a source that is read in place has changed since before the freeze.
func (e *tarExport) checkUnchanged(ctx context.Context) error {
	for s, changed := range e.inPlace {
		now, err := archive.Measure(ctx, s.Root, nil)
		if err != nil {
			return err
		}
		if now.Versions != e.sizes[s].Versions {
			return changed
		}
	}
	return nil
}

// standbyPasses is the most passes that an export makes over a standby.
const standbyPasses = 10

// sendStandbyTar is sendTar for a standby. It takes no lock. It stages one of the two copies in passes, until no round
// has changed that copy during a pass. A further pass reads only the files that rounds have changed, as the home does.
func (s *Server) sendStandbyTar(w http.ResponseWriter, r *http.Request, id string) error {
	ctx := r.Context()
	tokens, err := tokensOf(r)
	if err != nil {
		return err
	}
	in, err := s.findStorage(ctx)
	if err != nil {
		return err
	}
	current, err := os.Open(filepath.Join(in.root, standbysName, id, "current"))
	if err != nil {
		return err
	}
	defer current.Close()
	dir := fmt.Sprint("/proc/self/fd/", current.Fd()) // each round renames the copy
	e := &tarExport{outgoing: &outgoing{Server: s, storage: in}, sizes: map[*source]archive.Size{}}
	defer e.close()
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		e.sources = append(e.sources, &source{Sender: new(archive.Sender), name: name})
	}
	size, _ := archive.Measure(ctx, dir+"/.", nil) // a pass reports errors
	if free, reserve, _ := spaceOf(dir); free-reserve < 2*size.Bytes {
		return immovableError("it has no room for a further copy of the standby, and as much again for its syncs")
	}
	for range standbyPasses {
		end, err := s.staging.begin(ctx, "standby/"+id, operation{}, func(string) bool { return false })
		if err != nil {
			return err
		}
		m := readManifest(dir)
		end()
		err = e.passOver(ctx, dir, m)
		switch isOneRound := readManifest(dir).Generation == m.Generation; {
		case isOneRound && err == nil:
			e.send(w, r, volumestatus.Export{Time: m.Time})
			return nil
		case isOneRound, err != nil && !errors.Is(err, archive.ErrDamaged):
			return err
		}
	}
	return immovableError("the syncs of its standby leave no time to read it")
}

// passOver brings the staged sources up to date with a copy of a standby, and checks them against its manifest.
func (e *tarExport) passOver(ctx context.Context, copyDir string, m manifest) (damage error) {
	for _, s := range e.sources {
		i := slices.Index(m.Volumes, s.name)
		if i < 0 || i >= len(m.Digests) {
			return immovableError("its standby has no complete copy of " + s.name)
		}
		s.Root = treeOf(copyDir, i)
		if s.Work == "" {
			e.sizes[s], _ = archive.Measure(ctx, s.Root, nil) // the pass reports errors
			data, err := e.stageIn(e.storage.stagingArea("/"))
			if err != nil {
				return err
			}
			if err := s.workIn(data.dir); err != nil {
				return err
			}
			e.staged = append(e.staged, s)
		}
		if err := s.Flush(); err != nil {
			return err
		}
		if _, err := s.sendTo(ctx, stagePass(ctx)); err != nil {
			return err
		}
		// Go on after damage: a round may have caused it, and the next pass is shorter if all sources are staged.
		err := archive.Check(ctx, filepath.Join(s.Work, archive.TreeName), archive.Digest{Layout: m.Digests[i].Layout})
		damage = cmp.Or(damage, err)
	}
	return damage
}

func stagePass(ctx context.Context) deliverFunc {
	return func(s *source, send func(io.Writer) error) error { return archive.Pipe(ctx, s.Work, s.Reserve, send) }
}
