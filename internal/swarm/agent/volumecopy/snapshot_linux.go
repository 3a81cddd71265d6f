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
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/swarm/agent/freezer"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// snapshot is a consistent copy of some volumes in the making. Its slices have an element for each volume.
type snapshot struct {
	*Server
	storage *storage
	tokens  map[string]string // also of the paths inside of names
	names   []string          // sorted
	labels  []map[string]string
	senders []*archive.Sender
}

// newSnapshot finds the volumes in the parameter tokens of a request.
func (s *Server) newSnapshot(r *http.Request) (_ *snapshot, err error) {
	snap := &snapshot{Server: s}
	if snap.tokens, err = tokensOf(r); err != nil {
		return nil, err
	}
	if snap.storage, err = s.findStorage(r.Context()); err != nil {
		return nil, err
	}
	snap.names = slices.Sorted(maps.Keys(snap.tokens))
	_ = json.Unmarshal([]byte(r.URL.Query().Get("inner")), &snap.tokens) // it adds entries; older managers send none
	if err := snap.checkTokens(r.Context()); err != nil {
		return nil, err
	}
	for _, name := range snap.names {
		if err := snap.add(r.Context(), name); err != nil {
			return nil, err
		}
	}
	return snap, nil
}

func (s *snapshot) add(ctx context.Context, name string) error {
	dir, labels := name, map[string]string(nil)
	if !localvolume.IsDirectory(name) {
		found, err := s.engine.lookUp(ctx, name)
		if found == nil || localdata.DirectoryOf(found) == "" {
			return cmp.Or[error](err, immovableError(name+" is a disk that the engine mounts; copy its data by hand"))
		}
		dir, labels = localdata.DirectoryOf(found), found.Labels
	}
	root, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	for inner := range s.tokens {
		if resolved, _ := filepath.EvalSymlinks(inner); localvolume.IsInside(inner, name) && !isWithin(resolved, root) {
			return immovableError(localvolume.ElsewhereError(inner).Error())
		}
	}
	s.labels, s.senders = append(s.labels, labels), append(s.senders, &archive.Sender{Root: root})
	return s.storage.checkTree(name, root)
}

// checkTokens returns an error if this node lacks the data that the manager means.
func (s *snapshot) checkTokens(ctx context.Context) error {
	for name, token := range s.tokens {
		data, err := s.inspect(ctx, name, name)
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

// workIn gives each sender a directory below dir.
func (s *snapshot) workIn(dir string) (err error) {
	for i, sender := range s.senders {
		sender.Work = numbered(dir, i)
		if sender.Reserve, err = makeDir(sender.Work); err != nil {
			return err
		}
	}
	return nil
}

// size estimates the disk space of the volumes, in bytes.
func (s *snapshot) size(ctx context.Context) (bytes int64) {
	for _, sender := range s.senders {
		size, _ := archive.Measure(ctx, sender.Root, func(archive.Size) bool { return false }) // a pass reports errors
		bytes += size.Bytes
	}
	return bytes
}

// numbered returns the directory for one of several volumes.
func numbered(dir string, i int) string { return filepath.Join(dir, strconv.Itoa(i)) }

// deliverFunc passes the stream that send writes to the receiver of the volume with the index i.
type deliverFunc func(i int, send func(io.Writer) error) error

// take copies the volumes while their writers run, and then what has changed while they are frozen.
func (s *snapshot) take(ctx context.Context, deliver deliverFunc) (frozen time.Duration, err error) {
	err = localvolume.RepeatLivePass(func() (sent int64, err error) {
		for i := 0; i < len(s.senders) && err == nil; i++ {
			err = deliver(i, func(w io.Writer) error {
				n, err := s.senders[i].SendLive(ctx, w)
				sent += n
				return err
			})
		}
		return sent, err
	})
	if err != nil {
		return 0, err
	}
	captures := make([]archive.Capture, len(s.senders))
	for i, sender := range s.senders {
		defer captures[i].Discard()
		if err := sender.Flush(); err != nil { // a reflink waits for dirty pages
			return 0, err
		}
	}
	writers, err := s.writers(ctx)
	if err != nil {
		return 0, err
	}
	frozen, err = s.freezer.While(ctx, writers, func(ctx context.Context) error { return s.capture(ctx, captures) })
	err = cmp.Or(err, s.checkTokens(ctx))
	for i := 0; i < len(captures) && err == nil; i++ {
		err = deliver(i, func(w io.Writer) error { return captures[i].Send(ctx, w) })
	}
	return frozen, err
}

// capture makes the last pass over all volumes, and checks that nothing else has written to any of them meanwhile.
func (s *snapshot) capture(ctx context.Context, captures []archive.Capture) (err error) {
	for i := 0; i < len(captures) && err == nil; i++ {
		err = captures[i].Take(ctx, s.senders[i])
	}
	for i := 0; i < len(captures) && err == nil; i++ {
		err = captures[i].Verify(ctx)
	}
	if errors.Is(err, archive.ErrChanged) {
		return fmt.Errorf("%w: a container has just started, or a program outside of containers writes to them", err)
	}
	return err
}

// writers returns the running containers that can write to one of the volumes. Paused ones stay as they are.
func (s *snapshot) writers(ctx context.Context) (all []freezer.Container, err error) {
	var listed []struct {
		ID     string
		Mounts []container.MountPoint
	}
	if err := s.engine.call(ctx, http.MethodGet, "/containers/json", nil, nil, &listed); err != nil {
		return nil, engineError(err)
	}
	for _, c := range listed {
		if !slices.ContainsFunc(c.Mounts, s.isWrittenBy) {
			continue
		}
		var found struct{ State container.State }
		if err := s.engine.call(ctx, http.MethodGet, "/containers/"+c.ID+"/json", nil, nil, &found); err != nil {
			return nil, engineError(err)
		}
		if found.State.Status == container.StateRunning {
			all = append(all, freezer.Container{ID: c.ID, PID: found.State.Pid})
		}
	}
	return all, nil
}

// isWrittenBy reports whether a mount can change one of the volumes. Tools that mount all of a machine do not count.
func (s *snapshot) isWrittenBy(m container.MountPoint) bool {
	source := filepath.Clean(m.Source)
	overlaps := func(dir string) bool {
		return isWithin(source, dir) || (isWithin(dir, source) && !localvolume.IsOfSystem(source))
	}
	for i, name := range s.names {
		if m.Name == name || overlaps(name) || overlaps(s.senders[i].Root) {
			return m.RW
		}
	}
	return false
}
