package volumecopy

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// expiryInterval is the time between two looks for staged data that has expired.
const expiryInterval = time.Minute

// Run removes staged data that is not needed, first that of an earlier process, until ctx is done.
func (s *Server) Run(ctx context.Context) {
	if s.unreadable != "" {
		s.log.Warn("volumes cannot move from or to this node", "reason", s.unreadable)
		return
	}
	if err := archive.CheckCacheGuard(); err != nil {
		s.log.Warn("copies of volumes push other data out of the page cache, which slows databases down", "err", err,
			faultlog.Lasting("page cache", "Add SystemCallFilter=mincore with systemctl edit skep-daemon, and restart it."))
	}
	expiry := time.NewTicker(expiryInterval)
	defer expiry.Stop()
	s.staging.garbage.Notify()
	for {
		select {
		case <-s.staging.garbage:
			s.sweepWhenEngineAnswers(ctx)
		case <-expiry.C:
			if s.staging.expire() {
				s.staging.garbage.Notify()
			}
		case <-ctx.Done():
			return
		}
	}
}

// sweepWhenEngineAnswers waits for the engine, which starts after skep, and removes the garbage.
func (s *Server) sweepWhenEngineAnswers(ctx context.Context) {
	pause := backoff.Backoff{Min: time.Second, Max: time.Minute}
	for {
		in, err := s.engine.storage(ctx)
		if err == nil {
			if err := s.staging.sweep(in); err != nil {
				s.log.Warn("cannot remove an unused copy of a volume; remove it by hand", "err", err)
			}
			return
		}
		if errdefs.IsConflict(err) || pause.Wait(ctx) != nil {
			return
		}
	}
}

// stage extracts the result of an export into a new staging directory.
func (s *Server) stage(w http.ResponseWriter, r *http.Request, name, attempt string) error {
	ctx, end, err := s.staging.preempt(r.Context(), name, attempt)
	if err != nil {
		return err
	}
	defer end()
	body := newRequestBody(ctx, w, r, leaderTimeout)
	defer context.AfterFunc(ctx, body.interrupt)()
	receive := s.receive
	if dockerapi.Bool(r, "continues") {
		receive = s.receiveChanges
	}
	err = receive(ctx, bufio.NewReaderSize(body, maxHeader), name, attempt)
	if err == nil {
		s.staging.get(name).expendable, _ = strconv.ParseInt(r.URL.Query().Get("expendable"), 10, 64) // none by default
		return nil
	}
	s.log.Warn("receiving a volume failed", "volume", name, "err", err)
	s.staging.drop(name)
	s.staging.garbage.Notify()
	switch {
	case ctx.Err() != nil:
		return errdefs.ErrAborted.WithMessage("another request has ended the copy")
	case errors.Is(err, archive.ErrInvalid):
		return errdefs.ErrInvalidArgument.WithMessage(err.Error())
	}
	return err
}

func (s *Server) receive(ctx context.Context, stream *bufio.Reader, name, attempt string) error {
	v, err := s.find(ctx, name)
	if err != nil {
		return err
	}
	s.staging.drop(name)
	if err := s.staging.sweep(v.storage); err != nil {
		s.log.Warn("cannot remove an unused copy of a volume; remove it by hand", "err", err)
	}
	var source header
	if err := readHeader(stream, &source); err != nil {
		return err
	}
	if err := v.checkUserMapping(source.UserMapping); err != nil {
		return err
	}
	data, err := s.stageFor(ctx, v, attempt, source.Labels)
	if err != nil {
		return err
	}
	data.complete = !source.Live // the caller drops the data after an error
	return archive.Extract(ctx, stream, data.dir, data.reserve)
}

// stageFor makes an empty staging directory on the file system of a volume. labels are for a new volume.
func (s *Server) stageFor(ctx context.Context, v *volume, attempt string, labels map[string]string) (*stagedData, error) {
	if v.cannotReceive != "" {
		return nil, immovableError(v.cannotReceive)
	}
	if v.path == "" && v.hasOwnMount() { // the staging area is in the volume's directory
		if _, err := s.create(ctx, v, labels); err != nil {
			return nil, err
		}
	}
	data, err := s.staging.create(v.stagingArea(cmp.Or(v.path, v.name)), v.name, attempt)
	if err == nil && v.path != "" {
		err = stageElsewhere(filepath.Dir(v.olderBase()), data.dir)
	}
	_, reserve, spaceErr := v.space()
	data.labels, data.reserve = labels, reserve
	return data, cmp.Or(err, spaceErr)
}

var errGone = errdefs.ErrConflict.WithMessage("the copied data is gone; its skep daemon may have restarted")

// receiveChanges applies a further pass to staged data.
func (s *Server) receiveChanges(ctx context.Context, stream *bufio.Reader, name, attempt string) error {
	data := s.staging.get(name)
	if data == nil || data.attempt != attempt {
		return errGone
	}
	var source header
	if err := readHeader(stream, &source); err != nil {
		return err
	}
	data.complete = !source.Live // the caller drops the data after an error
	return archive.Extract(ctx, stream, data.dir, data.reserve)
}

func readHeader(stream *bufio.Reader, head any) error {
	line, err := stream.ReadSlice('\n')
	if err != nil || json.Unmarshal(line, head) != nil {
		return fmt.Errorf("%w: it has no header", archive.ErrInvalid)
	}
	return nil
}

// install makes the staged data of a move the contents of a volume. It returns the path that keeps the former files, or
// "". A volume in the engine's directory keeps none.
func (s *Server) install(ctx context.Context, name, attempt string) (older string, err error) {
	end, err := s.staging.begin(ctx, name, operation{attempt: attempt}, func(string) bool { return false })
	if err != nil {
		return "", err
	}
	defer end()
	data := s.staging.get(name)
	if data == nil || !data.complete || data.attempt != attempt {
		return "", errGone
	}
	v, err := s.findUnused(ctx, name)
	if err != nil {
		return "", err
	}
	// From here on, the directory may have the volume's former contents, which must never be installed.
	defer s.staging.garbage.Notify()
	defer s.staging.drop(name)
	if v.path == "" {
		v, err = s.create(ctx, v, data.labels)
		if err != nil {
			return "", err
		}
	}
	// First, so that a crash never leaves the token with other data.
	if v.engineDir != "" {
		if err := localdata.DropToken(v.engineDir); err != nil {
			return "", err
		}
	}
	if v.path == "" {
		return "", s.swap(ctx, v, filepath.Join(data.dir, archive.TreeName))
	}
	older, err = v.olderPath(ctx, localvolume.Former{Expendable: data.expendable})
	if err != nil {
		return "", err
	}
	return older, s.putPath(v, data.dir, older)
}

// swap exchanges the contents of a volume with a tree, and returns when that is on disk.
func (s *Server) swap(ctx context.Context, v *volume, tree string) error {
	if err := exchange(tree, v.dataDir()); err != nil {
		return err
	}
	// A container that has started meanwhile may have mounted the former contents.
	if err := s.engine.checkUnused(context.WithoutCancel(ctx), v); err != nil {
		return errors.Join(err, exchange(tree, v.dataDir()))
	}
	// The engine syncs its database, but not the directories of a new volume.
	return syncDirs(v.dataDir(), filepath.Dir(v.dataDir()), v.volumes, filepath.Dir(tree))
}

func exchange(a, b string) error {
	err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
	if err != nil {
		return fmt.Errorf("its file system cannot exchange %s with %s: %w", a, b, err)
	}
	return nil
}

const noExchange = "its file system cannot exchange directories (RENAME_EXCHANGE), like ZFS before 2.2"

// lacksExchange reports whether the file system of the volumes is known to refuse exchange. It tries that with files,
// because the engine would take directories for volumes.
func (s *storage) lacksExchange() bool {
	a, b := filepath.Join(s.volumes, ".skep-probe-a"), filepath.Join(s.volumes, ".skep-probe-b")
	err := errors.Join(os.WriteFile(a, nil, 0o600), os.WriteFile(b, nil, 0o600), exchange(a, b))
	_, _ = os.Remove(a), os.Remove(b) // or else the next call does
	return errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

func syncDirs(paths ...string) error {
	for _, path := range paths {
		if err := durable.SyncDir(path); err != nil {
			return err
		}
	}
	return nil
}

// discard removes the staged data of an attempt, or of any attempt if that is empty. The source of a move has its
// index and its snapshot there, and so has the home of a standby, under the standby's ID.
func (s *Server) discard(ctx context.Context, name, attempt string) error {
	if s.unreadable != "" {
		return nil
	}
	matches := func(other string) bool { return attempt == "" || other == attempt }
	end, err := s.staging.begin(ctx, name, operation{}, matches)
	if err != nil {
		return err
	}
	if data := s.staging.get(name); data != nil && matches(data.attempt) {
		s.staging.drop(name)
	}
	s.staging.dropAll(indexKey(name, attempt))
	end()
	in, err := s.engine.storage(ctx)
	if err == nil {
		err = s.staging.sweep(in)
	}
	if err != nil {
		s.staging.garbage.Notify()
	}
	return err
}
