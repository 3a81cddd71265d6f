package volumefiles

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// maxExported is the most volumes in one archive.
const maxExported = 100

func (s Router) export(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	names := append([]string{vars["name"]}, r.URL.Query()["with"]...)
	if len(names) > maxExported {
		return dockerapi.Invalid("an archive can have at most %d volumes", maxExported)
	}
	view, first, tokens, err := s.sources(r.Context(), names, r.URL.Query().Get("node"))
	if err != nil {
		return err
	}
	keys := stackdata.NamesByKeys(stackdata.KeysOf(records.ServicesOf(view, first.Stack)), slices.Sorted(maps.Keys(tokens)))
	for name := range tokens {
		if mount := anonymousMount(view, records.GetOrNew(view, name)); mount != "" {
			keys[mount] = name
		}
	}
	hasBegun := false
	begin := func(export volumestatus.Export) io.Writer {
		omitted := slices.DeleteFunc(datagroup.GroupOf(stackdata.Read(view), first).Records,
			func(r *localvolume.Record) bool { return r == first || r.Owner == "" || tokens[r.Name] != "" })
		export.Node, export.Omitted, hasBegun = records.DescribeNode(view, first.Node), len(omitted), true
		description, _ := json.Marshal(export) // it cannot fail
		w.Header().Set(volumestatus.ExportHeader, string(description))
		w.Header().Set("Content-Type", "application/x-tar")
		return w
	}
	err = s.Engines.OnNode(r.Context(), first.Node.ID, func(ctx context.Context, n volumecopy.Node) error {
		return n.Export(ctx, tokens, keys, begin)
	})
	if err != nil && hasBegun {
		panic(http.ErrAbortHandler) // so that no client takes the archive for complete
	}
	if err != nil {
		return fmt.Errorf("cannot export volume %s on node %s: %w", first.Name, first.Node, err)
	}
	return nil
}

// sources returns the record of the first of some volumes, and the tokens of all. They must be on one node. node may be empty.
func (s Router) sources(
	ctx context.Context, names []string, node string,
) (view *store.View, first *localvolume.Record, tokens map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	tokens = map[string]string{}
	for _, name := range names {
		var r *localvolume.Record
		if node != "" {
			view, r, err = s.copyOn(ctx, node, path.Clean(name))
		} else if view, r, err = s.settledRecord(ctx, path.Clean(name)); err == nil {
			err = s.findUntracked(ctx, view, r)
		}
		switch first = cmp.Or(first, r); {
		case err != nil:
		case r.Node.ID == "":
			err = errdefs.ErrNotFound.WithMessage("no node has current data of a volume " + name + "; see skep volume ls")
		case tasks.NodeDown(view.Nodes.Get(r.Node.ID)):
			err = refuse(name, "it is on %s, which is down", r.Node)
		case r.Node.ID != first.Node.ID:
			err = refuse(name, "it is on %s, and %s is on %s; export them one by one", r.Node, first.Name, first.Node)
		}
		if err != nil {
			return nil, nil, nil, err
		}
		tokens[r.Name] = r.Token
	}
	return view, first, tokens, nil
}

// copyOn describes what a node has under a name, current or not. It has no token, so that the node checks none.
func (s Router) copyOn(ctx context.Context, node, name string) (*store.View, *localvolume.Record, error) {
	view, err := s.view(ctx)
	if err != nil {
		return nil, nil, err
	}
	n, err := records.FindNode(view, node)
	return view, &localvolume.Record{Name: name, Node: localvolume.NodeOf(n)}, err
}

// findUntracked sets the node of a named volume without a home to the one that has data in it, if one does.
func (s Router) findUntracked(ctx context.Context, view *store.View, r *localvolume.Record) error {
	if r.State != localvolume.New || localvolume.IsDirectory(r.Name) {
		return nil
	}
	id, err := s.onlyCopy(ctx, view, r.Name)
	r.Node = localvolume.NodeOf(view.Nodes.Get(id))
	return err
}

func (s Router) failOver(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	leader, err := s.Node.Volumes(ctx)
	if err == nil {
		_, err = s.view(ctx) // the call below has only the limits of the nodes
	}
	if err != nil {
		return err
	}
	resp, err := leader.FailOver(r.Context(), &skepv1.FailOverRequest{Volume: path.Clean(vars["name"])})
	if err != nil {
		return swarmapi.VolumeError(err)
	}
	return dockerapi.WriteJSON(w, http.StatusOK, json.RawMessage(resp.GetStandby()))
}
