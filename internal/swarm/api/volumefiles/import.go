package volumefiles

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// importTar serves volumestatus.ImportSuffix. The node stages all volumes before it replaces any. Their records then
// change in one transaction, so that no waiting task starts on a part of the data.
func (s Router) importTar(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	query := r.URL.Query()
	names := append([]string{path.Clean(vars["name"])}, query["with"]...)
	return serveUpload(w, r, strings.Join(names, ", "), func(ctx context.Context, files volumecopy.Files) (any, error) {
		records, to, err := s.importTarget(ctx, names, query.Get("node"))
		if err != nil {
			return nil, err
		}
		var parts []volumecopy.Part
		for i, record := range records {
			part := volumecopy.Part{Name: record.Name, From: record.Name, SetsAside: record.KnowsDataOn(to.ID)}
			if i < len(query["from"]) {
				part.From = path.Clean(query["from"][i])
			}
			if localvolume.Outermost(names, record.Name) == record.Name {
				parts = append(parts, part)
			}
			files.Stack = cmp.Or(files.Stack, record.Stack)
		}
		var warning string
		files.Warn = func(text string) { warning = text }
		var older map[string]string
		err = s.Engines.OnNode(ctx, to.ID, func(ctx context.Context, n volumecopy.Node) (err error) {
			older, err = n.Import(ctx, files, parts)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("cannot import volume %s on node %s: %w", files.Volume, to, err)
		}
		if err := s.use(ctx, names[0], to.ID, names[1:]...); err != nil {
			return nil, refuse(files.Volume, "the data is imported on %s, but may not be the current copy: %s; "+
				"then run skep volume use VOLUME %[1]s for each volume", to, status.Convert(err).Message())
		}
		return describeImport(records, to, older, warning), nil
	})
}

// describeImport returns the result of an import. The records are from before it.
func describeImport(records []*localvolume.Record, to localvolume.Node, older map[string]string, warning string) volumestatus.Imported {
	results := map[string]volumestatus.Imported{}
	for _, r := range records {
		result := volumestatus.Imported{Node: volumestatus.Node{ID: to.ID, Hostname: to.Hostname}, Older: older[r.Name]}
		result.New = r.State == localvolume.New && r.Node.ID == ""
		if r.Node.ID != to.ID {
			result.FormerHome = r.Node.String()
		}
		results[r.Name] = result
	}
	first := results[records[0].Name]
	delete(results, records[0].Name)
	first.With, first.Warning = results, warning
	return first
}

// importTarget returns the records of some volumes, and the node that gets the import. wanted may be empty.
func (s Router) importTarget(
	ctx context.Context, names []string, wanted string,
) (records []*localvolume.Record, to localvolume.Node, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	view, err := s.view(ctx)
	for i := 0; i < len(names) && err == nil; i++ {
		name, r := names[i], recordOf(view, names[i])
		isDataPath := localvolume.IsDirectory(name) && name == path.Clean(name) && !localvolume.IsOfSystem(name)
		switch {
		case i >= maxExported, slices.Contains(names[:i], name):
			err = dockerapi.Invalid("name at most %d volumes, and each only once", maxExported)
		case !volumecopy.IsVolumeName(name) && !isDataPath:
			err = dockerapi.Invalid("%.80q is neither the name of a volume nor a directory for data", name)
		case r.State == localvolume.Shared:
			err = refuse(name, "it keeps no data on a node; unpack the archive on its server")
		case wanted == "":
			err = s.findUntracked(ctx, view, r)
		}
		records = append(records, r)
	}
	if err != nil {
		return nil, to, err
	}
	if wanted = cmp.Or(wanted, volumes.ImportTarget(view, records...)); wanted == "" {
		return nil, to, refuse(names[0], "no node can run its services; choose one with --node")
	}
	n, err := volumes.FindNode(view, wanted)
	return records, localvolume.NodeOf(n), cmp.Or(err, checkImport(view, records, n))
}

// checkImport returns an error if the data cannot be replaced on a node now. If services use the data, the error has one
// command that stops them all.
func checkImport(view *store.View, records []*localvolume.Record, to *swarmv1.Node) (err error) {
	stops := map[string]bool{}
	for n := range view.Nodes.All() {
		if tasks.NodeDown(n) {
			continue
		}
		takesPart := n == to || n.GetRole() == swarmv1.NodeRole_MANAGER
		if len(records) > 1 && takesPart && !extension.CapabilitiesOf(n.GetDescription()).StackData {
			return refuse(records[0].Name, "skep on %s is too old to import several volumes; upgrade it", localvolume.NodeOf(n))
		}
		for _, r := range records {
			for _, t := range volumes.Occupants(view, n.GetId(), r.Name) {
				m, _ := volumes.MountOf(view, t, r.Name)
				isInTheWay := n == to || (n.GetId() == r.Node.ID && m.WritesAtHome())
				if isInTheWay && view.Services.Get(t.GetServiceId()).GetSpec().GetReplicated() != nil {
					stops[t.GetServiceAnnotations().GetName()+"=0"] = true
				}
			}
		}
	}
	if len(stops) > 0 {
		return errdefs.ErrConflict.WithMessage("tasks use the data; stop them, and wait until they have ended: " +
			"docker service scale " + strings.Join(slices.Sorted(maps.Keys(stops)), " "))
	}
	for _, r := range records {
		err = cmp.Or(err, volumes.CheckIdle(view, r, ""))
	}
	return err
}
