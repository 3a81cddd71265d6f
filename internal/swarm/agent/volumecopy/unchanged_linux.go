package volumecopy

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
)

// While no file changes, the leader only confirms a standby. The home compares the versions of its files with those of the last
// round, and the standby's node checks the names and sizes of its own. Neither of them freezes, flushes or reads anything.

const (
	// maxConfirmed is how long a round can be confirmed. Only a round checks a sample of the content, and replaces the snapshot.
	maxConfirmed = 10 * time.Minute
	// confirmedName is a file with the generation and the time of the last confirmation. It is not synced: without it, the
	// copy has the time in its manifest, which is earlier.
	confirmedName = "confirmed"
)

// restingRound is a round after which each write changes the version of a file.
type restingRound struct {
	generation string
	ended      time.Time
	// versions has archive.Sender.Versions for each source, by name.
	versions map[string]uint64
}

// roundAtRest describes the round that has just been sent. It returns nil if some file had changed shortly before.
func (o *outgoing) roundAtRest(generation string) *restingRound {
	round := &restingRound{generation: generation, ended: time.Now(), versions: map[string]uint64{}}
	for _, s := range o.sources {
		versions, isCertain := s.Versions()
		if !isCertain {
			return nil
		}
		round.versions[s.name] = versions
	}
	return round
}

// noteRound stores the result of roundAtRest with the indexes of a standby.
func (s *staging) noteRound(key string, round *restingRound) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if data := s.staged[key]; data != nil {
		data.round = round
	}
}

// lastRound returns what noteRound has stored, or nil.
func (s *staging) lastRound(key string) *restingRound {
	s.mu.Lock()
	defer s.mu.Unlock()
	if data := s.staged[key]; data != nil {
		return data.round
	}
	return nil
}

// reportUnchanged responds with the generation of the last round of a standby if no file has changed since, and else with "".
func (s *Server) reportUnchanged(w http.ResponseWriter, r *http.Request, id string) error {
	began := time.Now()
	key := indexKey(id, "")
	round := s.staging.lastRound(key)
	if round == nil || time.Since(round.ended) > maxConfirmed {
		return dockerapi.WriteJSON(w, http.StatusOK, "")
	}
	o, err := s.newOutgoing(r, 0)
	if err != nil {
		return err
	}
	defer o.close()
	present := map[string]uint64{}
	for _, source := range o.sources {
		present[source.name], err = archive.Versions(r.Context(), source.Root)
		if err != nil {
			return err
		}
	}
	if !maps.Equal(present, round.versions) {
		return dockerapi.WriteJSON(w, http.StatusOK, "")
	}
	s.staging.prolong(key, snapshotLifetime(r, began))
	return dockerapi.WriteJSON(w, http.StatusOK, round.generation)
}

// confirm gives the standby a later time, if both of its copies are of a generation and have all their files.
func (b standby) confirm(ctx context.Context, generation, at string) error {
	m := readManifest(b.current)
	if generation == "" || m.Generation != generation || b.base() != generation {
		return errors.New("it has another copy")
	}
	for _, dir := range []string{b.current, b.spare} {
		if err := checkLayout(ctx, dir, m, m.Volumes); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(b.dir, confirmedName), []byte(generation+" "+at), 0o600)
}

// reportStandbyTime responds with the time of a standby. Unlike the other operations on a standby, it ends no round.
func (s *Server) reportStandbyTime(w http.ResponseWriter, r *http.Request, id string) error {
	in, err := s.findStorage(r.Context())
	if err != nil {
		return err
	}
	b := standby{dir: filepath.Join(in.root, standbysName, id)}
	return dockerapi.WriteJSON(w, http.StatusOK, b.confirmedTime(readManifest(filepath.Join(b.dir, "current"))))
}

// confirmedTime returns the time of the copy with a manifest.
func (b standby) confirmedTime(m manifest) time.Time {
	text, _ := os.ReadFile(filepath.Join(b.dir, confirmedName)) // there may be none
	generation, at, _ := strings.Cut(string(text), " ")
	confirmed, err := time.Parse(time.RFC3339Nano, at)
	if err != nil || generation != m.Generation || confirmed.Before(m.Time) {
		return m.Time
	}
	return confirmed
}
