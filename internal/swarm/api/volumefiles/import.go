package volumefiles

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/ops/handover"
)

// importTar serves volumestatus.ImportSuffix.
func (s Router) importTar(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	query := r.URL.Query()
	names := append([]string{path.Clean(vars["name"])}, query["with"]...)
	from := map[string]string{}
	for i, name := range query["from"][:min(len(query["from"]), len(names))] {
		from[names[i]] = path.Clean(name)
	}
	return serveUpload(w, r, strings.Join(names, ", "), func(ctx context.Context, files volumecopy.Files) (any, error) {
		var warning string
		files.Warn = func(text string) { warning = text }
		request := importRequest{action: "import", names: names, from: from, node: query.Get("node"), stack: files.Stack}
		request.stage = func(ctx context.Context, n volumecopy.Node, h *localvolume.Handover, parts []localvolume.Part) error {
			files.Stack = h.Loads[0].Stack
			return n.StageImport(ctx, h.ID, files, parts)
		}
		result, err := s.runImport(ctx, request)
		result.Warning = warning
		return result, err
	})
}

// useOlder serves volumestatus.UseOlderSuffix.
func (s Router) useOlder(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	name := path.Clean(vars["name"])
	older := path.Clean(r.URL.Query().Get("older"))
	request := importRequest{
		action: "use the older copy of", names: []string{name}, from: map[string]string{name: older}, node: r.URL.Query().Get("node"),
	}
	if request.node == "" || localvolume.OlderSince(older).IsZero() {
		return dockerapi.Invalid("give a node, and the name or the path of an older copy on it, as skep volume ls shows them")
	}
	view, err := s.view(r.Context())
	if err != nil {
		return err
	}
	// The paths inside of a directory go back with it.
	for inner := range records.All(view) {
		if localvolume.IsInside(inner.Name, name) && inner.Node.ID == records.GetOrNew(view, name).Node.ID && inner.Node.ID != "" {
			request.names = append(request.names, inner.Name)
		}
	}
	request.stage = func(ctx context.Context, n volumecopy.Node, h *localvolume.Handover, parts []localvolume.Part) error {
		return n.StageOlder(ctx, h.ID, h.Loads[0].Stack, parts)
	}
	result, err := s.runImport(r.Context(), request)
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, result)
}

// importRequest asks for other data in some volumes.
type importRequest struct {
	// action is for errors: "cannot ACTION volume NAME".
	action string
	names  []string
	// from has Part.From by name, where that is another name. node and stack may be empty.
	from        map[string]string
	node, stack string
	// stage brings the data to its node, under the attempt h.ID.
	stage func(ctx context.Context, n volumecopy.Node, h *localvolume.Handover, parts []localvolume.Part) error
}

// runImport stages the data of all volumes, and has the leader make it current.
func (s Router) runImport(ctx context.Context, request importRequest) (volumestatus.Imported, error) {
	h, before, err := s.planImport(ctx, request)
	if err != nil {
		return volumestatus.Imported{}, err
	}
	to := h.Loads[0].Node
	var parts []localvolume.Part
	for _, r := range before {
		if localvolume.Outermost(request.names, r.Name) == r.Name {
			parts = append(parts, localvolume.Part{Name: r.Name, From: cmp.Or(request.from[r.Name], r.Name), SetsAside: r.KnowsDataOn(to.ID)})
		}
	}
	older, err := handover.Client{Node: s.Node, Engines: s.Engines.Volumes()}.Run(ctx, h, func() error {
		return s.Engines.OnNode(ctx, to.ID, func(ctx context.Context, n volumecopy.Node) error { return request.stage(ctx, n, h, parts) })
	})
	if err != nil {
		names := strings.Join(request.names, ", ")
		return volumestatus.Imported{}, fmt.Errorf("cannot %s volume %s on node %s: %w", request.action, names, to, err)
	}
	return describeImport(before, to, older), nil
}

// describeImport returns the result of an import. The records are from before it.
func describeImport(before []*localvolume.Record, to localvolume.Node, older map[string]string) volumestatus.Imported {
	results := map[string]volumestatus.Imported{}
	for _, r := range before {
		result := volumestatus.Imported{Node: volumestatus.Node{ID: to.ID, Hostname: to.Hostname}, Older: older[r.Name]}
		result.New = r.State == localvolume.New && r.Node.ID == ""
		if r.Node.ID != to.ID {
			result.FormerHome = r.Node.String()
		}
		results[r.Name] = result
	}
	first := results[before[0].Name]
	delete(results, before[0].Name)
	first.With = results
	return first
}

// planImport returns the handover of an import, and the present records of its volumes.
func (s Router) planImport(ctx context.Context, request importRequest) (*localvolume.Handover, []*localvolume.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	view, err := s.view(ctx)
	if err != nil {
		return nil, nil, err
	}
	load := localvolume.Load{Names: request.names, Stack: request.stack}
	var before []*localvolume.Record
	for i, name := range request.names {
		r := records.GetOrNew(view, name)
		if i >= maxExported || slices.Contains(request.names[:i], name) {
			return nil, nil, dockerapi.Invalid("name at most %d volumes, and each only once", maxExported)
		}
		if err := checkImportable(r); err != nil {
			return nil, nil, err
		}
		if request.node == "" {
			if err := s.findUntracked(ctx, view, r); err != nil {
				return nil, nil, err
			}
		}
		load.Stack = cmp.Or(load.Stack, r.Stack)
		before = append(before, r)
	}
	h := &localvolume.Handover{ID: randomid.New(), Kind: localvolume.ImportMove, Loads: []localvolume.Load{load}}
	h.Loads[0].Node, err = s.importTarget(view, h, before, request.node)
	return h, before, err
}

func checkImportable(r *localvolume.Record) error {
	isDataPath := localvolume.IsDirectory(r.Name) && r.Name == path.Clean(r.Name) && !localvolume.IsOfSystem(r.Name)
	if !volumecopy.IsVolumeName(r.Name) && !isDataPath {
		return dockerapi.Invalid("%.80q is neither the name of a volume nor a directory for data", r.Name)
	}
	if r.State == localvolume.Shared {
		return refuse(r.Name, "it keeps no data on a node; unpack the archive on its server")
	}
	return nil
}

// importTarget returns the node that a user wants, or else the one home of the data if that is up. Data without such a home
// gets one from the scheduler.
func (s Router) importTarget(view *store.View, h *localvolume.Handover, before []*localvolume.Record, wanted string) (localvolume.Node, error) {
	if wanted != "" {
		n, err := records.FindNode(view, wanted)
		return localvolume.NodeOf(n), err
	}
	home := view.Nodes.Get(before[0].Node.ID)
	isApart := slices.ContainsFunc(before, func(r *localvolume.Record) bool { return r.Node.ID != home.GetId() })
	if !isApart && !tasks.NodeDown(home) {
		return localvolume.NodeOf(home), nil
	}
	nodes, problems := s.Scheduler.PlaceLoads(view, h, time.Now())
	return nodes[0], problems[0]
}
