package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// outgoingKey begins the keys of all staging directories that an outgoing copy drops at its end.
const outgoingKey = "outgoing/"

// outgoing is a copy of some volumes that this node sends: a round, an export, or a pass of a move.
type outgoing struct {
	*Server
	storage *storage
	sources []*source         // sorted by name
	tokens  map[string]string // also of the paths inside of the sources
	// freezeLimit is the time after which a freeze is given up.
	freezeLimit time.Duration
	// isStopped is set for the last round before a planned switch, for which users wait. Nothing writes to its sources, so it
	// needs no live passes. It flushes nothing either, which would wait for the writes of all other programs on the disk.
	isStopped bool
	// key begins the keys of its staging directories.
	key string
	// snapshots has the staging directories of the latest snapshots, by subvolume.
	snapshots map[string]*stagedData
}

// source is one volume of an outgoing copy.
type source struct {
	*archive.Sender
	name   string
	labels map[string]string
	// subvolume is the Btrfs subvolume for its snapshots. If that is empty, noSnapshot says why.
	subvolume  string
	noSnapshot error
	// reading is archive.Cost.Reading of its latest pass over the live files.
	reading time.Duration
}

// newOutgoing finds the volumes in the parameter tokens of a request. The caller must close the result.
func (s *Server) newOutgoing(r *http.Request, freezeLimit time.Duration) (_ *outgoing, err error) {
	o := &outgoing{Server: s, freezeLimit: freezeLimit}
	if o.tokens, err = tokensOf(r); err != nil {
		return nil, err
	}
	if o.storage, err = s.findStorage(r.Context()); err != nil {
		return nil, err
	}
	names := slices.Sorted(maps.Keys(o.tokens))
	_ = json.Unmarshal([]byte(r.URL.Query().Get("inner")), &o.tokens) // it adds entries
	if err := o.checkTokens(r.Context()); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := o.add(r.Context(), name); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// close gives up the staging directories, except those of keepSnapshots.
func (o *outgoing) close() {
	if o.key != "" {
		o.staging.dropAll(o.key)
	}
}

func (o *outgoing) add(ctx context.Context, name string) error {
	dir := name
	var labels map[string]string
	if !localvolume.IsDirectory(name) {
		found, err := o.engine.lookUp(ctx, name)
		if err != nil {
			return err
		}
		if found == nil || localdata.DirectoryOf(found) == "" {
			return immovableError(name + " is a disk that the engine mounts; copy its data by hand")
		}
		dir = localdata.DirectoryOf(found)
		labels = found.Labels
	}
	root, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	for inner := range o.tokens {
		if resolved, _ := filepath.EvalSymlinks(inner); localvolume.IsInside(inner, name) && !isWithin(resolved, root) {
			return immovableError(localvolume.ElsewhereError(inner).Error())
		}
	}
	if err := o.storage.checkTree(name, root); err != nil {
		return err
	}
	o.addSource(ctx, name, root).labels = labels
	return nil
}

func (o *outgoing) addSource(ctx context.Context, name, root string) *source {
	s := &source{Sender: &archive.Sender{Root: root}, name: name}
	s.subvolume, s.noSnapshot = o.storage.findSubvolume(ctx, root)
	o.sources = append(o.sources, s)
	return s
}

// checkTokens returns an error if this node lacks the data that the manager means.
func (o *outgoing) checkTokens(ctx context.Context) error {
	for name, token := range o.tokens {
		data, err := o.inspect(ctx, name, name)
		if err != nil {
			return errors.New(err.Error()) // without a kind, which would be taken for a missing operation
		}
		isLocal := data.KeepsData || data.Token == localvolume.FileToken
		if !isLocal || (token != "" && data.Token != token) {
			return immovableError(name + " has vanished, or is no longer the same copy")
		}
	}
	return nil
}

// stageIn makes a staging directory in an area.
func (o *outgoing) stageIn(area string) (*stagedData, error) {
	o.key = cmp.Or(o.key, outgoingKey+randomid.New())
	return o.staging.create(area, o.key+randomid.New(), "")
}

// stageNear makes a staging directory on the file system of a tree, but outside of that tree. On a disk that the engine
// does not use, it is at the top.
func (o *outgoing) stageNear(root string) (*stagedData, error) {
	top := o.storage.mountPointOf(root)
	area := o.storage.stagingArea("/")
	if below, ok := strings.CutPrefix(root, o.storage.volumes+"/"); ok {
		volume, _, _ := strings.Cut(below, "/")
		area = o.storage.stagingArea(volume)
	}
	if top == root || isWithin(area, root) {
		return nil, errors.New("its file system has no place outside of it")
	}
	isOtherDisk := o.storage.mountPointOf(area) != top
	if isOtherDisk && isProject(top) {
		return nil, fmt.Errorf("they would be in the project %s, and so in its builds; mount the disk at a parent directory", top)
	}
	data, err := o.stageIn(area)
	if err == nil && isOtherDisk {
		err = stageElsewhere(top, data.dir)
	}
	return data, err
}

// isProject reports whether Git or a build would pick up a new directory in dir.
func isProject(dir string) bool {
	entries, _ := os.ReadDir(dir) // the caller fails to write there
	return slices.ContainsFunc(entries, func(entry os.DirEntry) bool { return projectFile.MatchString(entry.Name()) })
}

var projectFile = regexp.MustCompile(`^(\.git|Dockerfile.*|(docker-)?compose\.ya?ml)$`)

// workArea returns the staging area for indexes and captures. That is in memory while the engine's disk is full.
func (s *Server) workArea(in *storage) string {
	free, reserve, _ := spaceOf(in.root) // the copy reports the errors of a disk
	if inMemory, _, _ := spaceOf(s.staging.memory); free < min(reserve, inMemory) {
		return filepath.Join(s.staging.memory, stagingName)
	}
	return in.stagingArea("/")
}

// makeWorkDir is makeDir for the files of a sender. They may use the reserve of a disk, because they help to get data off
// that disk, but they leave half of what is free.
func makeWorkDir(dir string) (reserve int64, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	free, _, err := spaceOf(dir)
	return min(free/2, maxReserve), err
}

func (s *source) workIn(dir string) (err error) {
	if s.Reserve, err = makeWorkDir(dir); err == nil {
		s.Work, err = filepath.EvalSymlinks(dir)
	}
	return err
}

// sendTo delivers a pass that needs no capture.
func (s *source) sendTo(ctx context.Context, deliver deliverFunc) (cost archive.Cost, err error) {
	err = deliver(s, func(w io.Writer) (err error) {
		cost, err = s.Send(ctx, w)
		return err
	})
	return cost, err
}

func withoutSnapshots(sources []*source) []*source {
	return slices.DeleteFunc(slices.Clone(sources), func(s *source) bool { return s.subvolume != "" })
}

// numbered returns the directory for one of several volumes.
func numbered(dir string, i int) string { return filepath.Join(dir, strconv.Itoa(i)) }
