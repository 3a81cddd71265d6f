package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
)

// A seed is data that a receiver has already: a standby, an older copy, or the part of a copy that has broken off. The
// receiver clones it, and the leader passes the index of that clone to the sender. The sender then compares all its files
// with that index, so the result is the same for any seed.

// cloneSeed copies what this node has of a volume into the empty directory dir, and reports whether it had anything.
func (s *Server) cloneSeed(ctx context.Context, in *storage, name, dir string, reserve int64) bool {
	var seeds []string
	standbys, _ := os.ReadDir(filepath.Join(in.root, standbysName)) // there may be none
	for _, entry := range standbys {
		current := filepath.Join(in.root, standbysName, entry.Name(), "current")
		if i := slices.Index(readManifest(current).Volumes, name); i >= 0 {
			seeds = append(seeds, treeOf(current, i))
		}
	}
	if v, err := s.findUnused(ctx, name); err == nil && v.exists && v.cannotReceive == "" {
		seeds = append(seeds, v.dataDir())
	}
	return slices.ContainsFunc(seeds, func(tree string) bool { return archive.Clone(ctx, tree, dir, reserve) == nil })
}

// seed stages a seed for a move, with its index. It fails if the node has none.
func (s *Server) seed(r *http.Request, name, attempt string) (err error) {
	var source Usage
	if err := json.NewDecoder(io.LimitReader(r.Body, maxHeader)).Decode(&source); err != nil {
		return err
	}
	ctx, end, err := s.staging.preempt(r.Context(), name, attempt)
	if err != nil {
		return err
	}
	defer end()
	defer func() {
		if err != nil {
			s.staging.drop(name)
			s.staging.garbage.Notify()
		}
	}()
	v, err := s.find(ctx, name)
	if err != nil {
		return err
	}
	if cmp.Or(v.userMapping, "off") != source.UserMapping {
		return v.checkUserMapping(source.UserMapping)
	}
	data, err := s.stageFor(ctx, v, attempt, source.Labels)
	if err != nil {
		return err
	}
	if !s.cloneSeed(ctx, v.storage, name, data.dir, data.reserve) {
		return immovableError("it has no earlier copy")
	}
	return archive.Describe(ctx, data.dir, data.reserve)
}

// seed makes the spare the base for a round from a home that has no index of it, and returns its new generation.
func (b standby) seed(ctx context.Context) (generation string, err error) {
	current := readManifest(b.current)
	isComplete := b.base() != ""
	result := manifest{
		Version: 1, Generation: current.Generation + seedMark + randomid.New(),
		Volumes: b.names, Labels: make([]map[string]string, len(b.names)),
	}
	switch {
	case isComplete:
	case current.Generation == "":
		err = b.invalidateSpare()
	default:
		err = b.removeSpare()
	}
	if err != nil {
		return "", err
	}
	for i := range b.names {
		dir := numbered(b.spare, i)
		reserve, err := makeDir(dir)
		if err != nil {
			return "", err
		}
		switch own := slices.Index(current.Volumes, b.names[i]); {
		case isComplete || exists(treeOf(b.spare, i)):
		case own >= 0:
			_ = archive.Clone(ctx, treeOf(b.current, own), dir, reserve) // or else the home sends all of it
		default:
			b.cloneSeed(ctx, b.storage, b.names[i], dir, reserve)
		}
		if err := archive.Describe(ctx, dir, reserve); err != nil {
			return "", err
		}
	}
	return result.Generation, writeManifest(b.spare, result)
}

// sendIndex responds with the index of the seed in dir, and removes that index.
func (s *Server) sendIndex(w http.ResponseWriter, dir string) error {
	index, err := os.Open(filepath.Join(dir, archive.IndexName))
	if err != nil {
		return err
	}
	defer os.Remove(index.Name())
	defer index.Close()
	s.stream(w, leaderTimeout, func(out io.Writer) error {
		_, err := io.Copy(out, index)
		return err
	})
	return nil
}

// storeIndex takes the result of sendIndex, for a move or for one part of a standby.
func (s *Server) storeIndex(w http.ResponseWriter, r *http.Request, name string) error {
	in, err := s.findStorage(r.Context())
	if err != nil {
		return err
	}
	dir := s.staging.renew(s.workArea(in), indexKey(name, r.URL.Query().Get("attempt")))
	if base := r.URL.Query().Get("base"); IsVolumeName(base) { // so it is no path
		dir = numbered(filepath.Join(dir, base), partOf(r))
	}
	reserve, err := makeWorkDir(dir)
	if err != nil {
		return err
	}
	return archive.StoreIndex(dir, reserve, newRequestBody(r.Context(), w, r, leaderTimeout))
}

func partOf(r *http.Request) int {
	part, _ := strconv.Atoi(r.URL.Query().Get("part")) // the first by default
	return part
}

// indexKey identifies the staging directory with the indexes for a standby, or for an attempt of a move.
func indexKey(name, attempt string) string { return "index/" + name + "/" + attempt }

// knowsBase responds whether a round can continue from the generation that a standby has.
func (s *Server) knowsBase(w http.ResponseWriter, r *http.Request, id string) error {
	tokens, err := tokensOf(r)
	if err != nil {
		return err
	}
	in, err := s.findStorage(r.Context())
	if err != nil {
		return err
	}
	key := indexKey(id, "")
	area := s.workArea(in)
	if filepath.Dir(s.staging.renew(area, key)) != area { // the disk has filled up, or has room again
		s.staging.dropAll(key)
	}
	return dockerapi.WriteJSON(w, http.StatusOK, hasIndexes(s.staging.renew(area, key), r.URL.Query().Get("base"), len(tokens)))
}

// hasIndexes reports whether dir has the indexes of all parts of a generation. They are stored in order.
func hasIndexes(dir, generation string, parts int) bool {
	return IsVolumeName(generation) && exists(filepath.Join(numbered(filepath.Join(dir, generation), parts-1), archive.IndexName))
}
