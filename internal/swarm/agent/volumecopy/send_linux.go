package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// sendTar takes a snapshot into a staging directory, and responds with that as a tar archive.
func (s *Server) sendTar(w http.ResponseWriter, r *http.Request) error {
	ctx, key := r.Context(), "export/"+randomid.New()
	snap, err := s.newSnapshot(r)
	if err != nil {
		return err
	}
	data, err := s.staging.create(snap.storage.stagingArea(snap.names[len(snap.names)-1]), key, "")
	defer s.staging.garbage.Notify()
	defer s.staging.drop(key)
	if err := cmp.Or(err, snap.workIn(data.dir)); err != nil {
		return err
	}
	var trees []string
	for _, sender := range snap.senders {
		sender.Receiver, trees = sender.Work, append(trees, filepath.Join(sender.Work, archive.TreeName))
	}
	var export volumestatus.Export
	export.Frozen, err = snap.take(ctx, func(i int, send func(io.Writer) error) error {
		return archive.Pipe(ctx, snap.senders[i].Work, snap.senders[i].Reserve, send)
	})
	if errors.Is(err, archive.ErrNoRoom) {
		return immovableError("an export needs room for a second copy of the data in " + filepath.Dir(data.dir))
	}
	if err != nil {
		return err
	}
	contents := archive.Contents{Names: snap.names}
	_ = json.Unmarshal([]byte(r.URL.Query().Get("anonymous")), &contents.Anonymous) // older managers send none
	export.Size = snap.size(ctx)
	description, _ := json.Marshal(export) // it cannot fail
	w.Header().Set(volumestatus.ExportHeader, string(description))
	s.stream(w, clientTimeout, func(out io.Writer) error {
		return archive.WriteTar(ctx, out, contents, trees, snap.storage.owner())
	})
	return nil
}

// sendRound responds with the stream of one round of a standby: a line with a roundHeader, each pass after the byte
// nextPass, and the byte lastPass. A pass has an archive for each volume.
func (s *Server) sendRound(w http.ResponseWriter, r *http.Request, id string) error {
	key := "index/" + id
	ctx, end, err := s.staging.preempt(r.Context(), key, "")
	if err != nil {
		return err
	}
	defer end()
	snap, err := s.newSnapshot(r)
	if err != nil {
		return err
	}
	for _, name := range snap.names {
		if found, _ := s.engine.lookUp(ctx, name); found != nil && len(found.Options) > 0 {
			return immovableError(name + " has driver options; mount its directory itself to get a standby")
		}
	}
	head := roundHeader{Generation: randomid.New(), Labels: snap.labels, UserMapping: snap.storage.userMapping}
	indexes := s.staging.renew(snap.storage.stagingArea("/"), key)
	if err := snap.workIn(filepath.Join(indexes, head.Generation)); err != nil {
		return err
	}
	if head.Base, err = snap.continueFrom(indexes, r.URL.Query().Get("base"), head.Generation); err != nil {
		return err
	}
	if head.Base == "" {
		head.Size = snap.size(ctx)
	}
	s.stream(w, leaderTimeout, func(out io.Writer) error {
		defer context.AfterFunc(ctx, func() { _ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0)) })()
		if err := json.NewEncoder(out).Encode(head); err != nil {
			return err
		}
		frozen, err := snap.take(ctx, func(i int, send func(io.Writer) error) error {
			if i == 0 {
				_, _ = out.Write([]byte{nextPass}) // send gets the same error
			}
			return send(out)
		})
		if err == nil {
			w.Header().Set(frozenTrailer, frozen.String())
			_, err = out.Write([]byte{lastPass})
		}
		return err
	})
	return nil
}

// continueFrom gives the senders the indexes of the generation that the standby has, and removes those of all earlier
// rounds. It returns base, or "" if this process has not sent that generation.
func (s *snapshot) continueFrom(indexes, base, next string) (found string, err error) {
	generations, err := os.ReadDir(indexes)
	for _, g := range generations {
		switch dir := filepath.Join(indexes, g.Name()); g.Name() {
		case next:
		case base:
			found = base
			for i, sender := range s.senders {
				index := filepath.Join(numbered(dir, i), archive.IndexName)
				err = errors.Join(err, os.Link(index, filepath.Join(sender.Work, archive.IndexName)))
			}
		default:
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return found, err
}

// export responds with one pass of a move.
func (s *Server) export(w http.ResponseWriter, r *http.Request, name string) error {
	ctx, isLive := r.Context(), dockerapi.Bool(r, "live")
	v, err := s.find(ctx, name)
	checkUnused := func() error { return s.engine.checkUnused(ctx, v) }
	if err == nil && !isLive {
		err = checkUnused()
	}
	if err != nil {
		return err
	}
	if !v.exists {
		return errdefs.ErrConflict.WithMessage("the volume does not exist")
	}
	sender, key := archive.Sender{Root: v.dataDir()}, "index/"+name+"/"+r.URL.Query().Get("attempt")
	continues := dockerapi.Bool(r, "continues")
	if continues && s.staging.get(key) == nil {
		return errors.New("its skep daemon has restarted during the move")
	}
	if isLive || continues {
		sender.Work = s.staging.renew(v.stagingArea(name), key)
		if sender.Reserve, err = makeDir(sender.Work); err != nil {
			return err
		}
	}
	s.stream(w, leaderTimeout, func(out io.Writer) error {
		err := json.NewEncoder(out).Encode(header{Labels: v.labels, UserMapping: v.userMapping, Live: isLive})
		if err == nil && isLive {
			_, err = sender.SendLive(ctx, out)
		} else if err == nil {
			err = sender.SendLast(ctx, out, checkUnused)
		}
		if sender.Work != "" && (err != nil || !isLive) {
			s.staging.drop(key)
			s.staging.garbage.Notify()
		}
		return err
	})
	return nil
}

// stream responds with what write writes, and with its error in a trailer. Each write may block for the time patience.
func (s *Server) stream(w http.ResponseWriter, patience time.Duration, write func(io.Writer) error) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Trailer", errorTrailer+", "+frozenTrailer)
	w.WriteHeader(http.StatusOK)
	conn := http.NewResponseController(w)
	err := write(writerFunc(func(p []byte) (int, error) {
		_ = conn.SetWriteDeadline(time.Now().Add(patience)) // all connections of managers support it
		n, err := w.Write(p)
		if err != nil {
			return n, err
		}
		return n, conn.Flush()
	}))
	if err != nil {
		s.log.Warn("sending a volume failed", "err", err)
		w.Header().Set(errorTrailer, err.Error())
	}
}
