package volumefiles

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

func (s Router) putFiles(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	return serveUpload(w, r, vars["name"], func(ctx context.Context, files volumecopy.Files) (any, error) {
		if !volumecopy.IsVolumeName(files.Volume) || files.Stack == "" {
			return nil, dockerapi.Invalid("the name of a local volume and the parameter stack are required")
		}
		to, fill, err := s.destination(ctx, files.Volume, r.URL.Query().Get("node"))
		if err != nil {
			return nil, err
		}
		files.Fill = fill
		result := volumestatus.FilesResponse{Node: to, Filled: fill}
		err = s.Engines.OnNode(ctx, to.ID, func(ctx context.Context, n volumecopy.Node) (err error) {
			result.Kept, err = n.SendFiles(ctx, files)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("cannot send files to volume %s on node %s: %w", files.Volume, to, err)
		}
		return result, s.recordHome(ctx, files.Volume, to.ID)
	})
}

// serveUpload passes the archive in a request to send, and responds with its result.
func serveUpload(
	w http.ResponseWriter, r *http.Request, volume string, send func(context.Context, volumecopy.Files) (any, error),
) error {
	w.Header().Set("Connection", "close") // or the server would wait for more of the body before it refuses
	files := volumecopy.Files{Volume: volume, Stack: r.URL.Query().Get("stack"), Archive: r.Body}
	files.Interrupt = func() { _ = http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0)) }
	r = r.WithContext(context.WithoutCancel(r.Context())) // Interrupt cancels it, though the client still waits
	result, err := send(r.Context(), files)
	if err != nil {
		dockerapi.WriteError(w, r, err)
		return nil
	}
	return dockerapi.WriteJSON(w, http.StatusOK, result)
}

func refuse(volume, format string, args ...any) error {
	return errdefs.ErrConflict.WithMessage("cannot use volume " + volume + ": " + fmt.Sprintf(format, args...))
}

// settledRecord returns the record of a volume, or an error unless that is placed, new or given up.
func (s Router) settledRecord(ctx context.Context, name string) (*store.View, *localvolume.Record, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, nil, err
	}
	r := records.GetOrNew(view, name)
	switch {
	case r.Move != nil:
		err = refuse(name, "it is %s; try again afterwards", r.Move.Activity())
	case r.State == localvolume.Missing, r.State == localvolume.Ambiguous, r.State == localvolume.Shared:
		err = refuse(name, "its data is %s; see skep volume ls and skep doctor", r.State)
	case r.Unverified:
		err = refuse(name, "it is unverified until all nodes have answered; wait, or choose a copy and lose the writes "+
			"that only others have: skep volume use %s NODE", name)
	}
	return view, r, err
}

// destination returns the node that gets the files, and whether the volume is new.
func (s Router) destination(ctx context.Context, name, wanted string) (to volumestatus.Node, isNew bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	view, r, err := s.settledRecord(ctx, name)
	if err != nil {
		return to, false, err
	}
	home := r.Node.ID
	if r.State == localvolume.New {
		if home, err = s.onlyCopy(ctx, view, name); err != nil {
			return to, false, err
		}
	}
	n := view.Nodes.Get(cmp.Or(home, wanted))
	if n == nil {
		return to, false, refuse(name, "node %q is not in the swarm; see skep volume ls", cmp.Or(r.Node.String(), wanted))
	}
	f := s.ask(ctx, n, name)
	switch {
	case f.Error != "":
		err = refuse(name, "%s", f.Error)
	case r.Created && !r.Matches(localvolume.Facts{Exists: f.Exists, Token: f.Token}):
		err = refuse(name, "it has vanished from %s; restore it, or start empty and lose all its data: skep volume give-up %s", f.Node, name)
	case home == "" && hasData(f):
		err = refuse(name, "%s has an older copy; return to it with skep volume use %s %[1]s, "+
			"or delete all its data with docker volume rm %[1]s/%[2]s", f.Node, name)
	}
	return f.Node, !r.Created && !hasData(f), err
}

func hasData(f volumestatus.Found) bool { return f.Exists && (!f.Empty || f.Writer != "") }

// onlyCopy returns the ID of the node that has data in a volume without a home, or "" if none has.
func (s Router) onlyCopy(ctx context.Context, view *store.View, name string) (string, error) {
	var only volumestatus.Node
	for _, f := range s.askAll(ctx, view, name)[name] {
		hadVolume := s.Engines.Volumes().Inventories()[f.Node.ID].Volumes[name].KeepsData
		switch {
		case f.Blind, f.Node.Down && !hadVolume:
		case f.Error != "":
			return "", refuse(name, "%s may have its data, but %s", f.Node, f.Error)
		case hasData(f) && only.ID != "":
			return "", refuse(name, "it has data on %s and %s; choose a copy, and lose the writes that only the other has: "+
				"skep volume use %s NODE", only, f.Node, name)
		case hasData(f):
			only = f.Node
		}
	}
	return only.ID, nil
}

// recordHome makes the node that has got the files the home. It fails if the volume has gone elsewhere meanwhile.
func (s Router) recordHome(ctx context.Context, name, nodeID string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	_, r, err := s.settledRecord(ctx, name)
	if err != nil || r.Node.ID == nodeID {
		return err
	}
	if r.Node.ID != "" {
		return refuse(name, "%s has become its home meanwhile; see skep volume ls, and try again", r.Node)
	}
	leader, err := s.Node.Volumes(ctx)
	if err != nil {
		return err
	}
	_, err = leader.Use(ctx, &skepv1.UseVolumeRequest{Volume: name, Node: nodeID})
	return err
}
