package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// replacement is new data for a volume or a directory, from an import or a standby. It deletes only expendable data.
// Other former data of a volume becomes another volume, and that of a path is renamed.
type replacement struct {
	*Server
	archive.Destination
	name      string
	labels    map[string]string // for a new volume
	former    localvolume.Former
	setsAside bool // see Part
}

// serveImport answers opImport, or one of its halves. All parts are staged, and the archive is checked, before any is
// replaced.
func (s *Server) serveImport(w http.ResponseWriter, r *http.Request, step string) (err error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	query := r.URL.Query()
	parts := []Part{{Name: query.Get("name"), From: query.Get("name")}}
	_ = json.Unmarshal([]byte(query.Get("parts")), &parts) // older managers send only the name
	op := operation{attempt: importMark + query.Get("attempt")}
	if step == opImportStage {
		op.cancel = cancel
	}
	labels := stackLabel(map[string]string{swarmv1.LabelStack: query.Get("stack")})
	removeAfterFailure := func(next *replacement) {
		if err != nil {
			next.removeData()
		}
	}
	var all []*replacement
	destinations := map[string]archive.Destination{}
	for _, part := range parts {
		if err := checkName(part.Name); err != nil {
			return err
		}
		end, err := s.staging.begin(ctx, part.Name, op, isImport)
		if err != nil {
			return err
		}
		defer end()
		next := &replacement{Server: s, name: part.Name, labels: labels, setsAside: part.SetsAside}
		next.Warn = func(text string) { w.Header().Set(warningHeader, text) }
		if step == opImportCommit {
			err = next.resume(op.attempt)
		} else {
			err = next.prepare(ctx, op.attempt, step == opImportStage)
			defer removeAfterFailure(next)
		}
		if err != nil {
			return err
		}
		all, destinations[part.From] = append(all, next), next.Destination
	}
	if step != opImportCommit {
		if len(destinations) < len(parts) {
			return dockerapi.Invalid("two volumes would get the same data of the archive")
		}
		body := newRequestBody(ctx, w, r, clientTimeout)
		defer context.AfterFunc(ctx, body.interrupt)()
		err = archive.Import(ctx, body, destinations)
	}
	for i := 0; i < len(all) && err == nil; i++ {
		_, err = all[i].check(ctx, step == opImportStage) // a container may have started meanwhile
	}
	var older []string
	if err == nil && step != opImportStage {
		older, err = commitAll(ctx, all)
	}
	if err != nil {
		return err
	}
	return dockerapi.WriteJSON(w, http.StatusOK, strings.Join(older, "\n"))
}

// commitAll goes on when ctx is done, because a broken connection must not leave a part of the data replaced.
func commitAll(ctx context.Context, all []*replacement) (older []string, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), workTimeout)
	defer cancel()
	older = make([]string, len(all))
	for i := 0; i < len(all) && err == nil; i++ {
		if older[i], err = all[i].commit(ctx); err != nil && i > 0 {
			err = fmt.Errorf("only a part of the data is replaced, so import again before its services start: %w", err)
		}
		all[i].removeData()
	}
	return older, err
}

// stackLabel returns only the label of a volume that names its stack.
func stackLabel(labels map[string]string) map[string]string {
	if labels[swarmv1.LabelStack] == "" {
		return nil
	}
	return map[string]string{swarmv1.LabelStack: labels[swarmv1.LabelStack]}
}

// isImport selects the operations that a replacement ends: the manager of an opImportStage may be gone.
func isImport(attempt string) bool { return strings.HasPrefix(attempt, importMark) }

// removeData removes the volume's staged data, of any attempt.
func (r *replacement) removeData() {
	if data := r.staging.get(r.name); data != nil {
		_ = removeStaged(data.dir) // or else the next sweep does
		r.staging.drop(r.name)
	}
}

// check returns the volume, and an error if it is known that commit would fail.
func (r *replacement) check(ctx context.Context, mayBeUsed bool) (*volume, error) {
	v, err := r.find(ctx, r.name)
	if err == nil && !mayBeUsed {
		err = r.engine.checkUnused(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	switch former, _ := localdata.Examine(v.dataDir()); {
	case v.path == "" && !former.Empty && v.lacksExchange():
		err = immovableError(noExchange)
	case v.path != "" && !former.Empty && !r.setsAside:
		err = immovableError(r.name + " has files there that are no known copy of this data; move it away first")
	case v.path != "" && r.Dir != "":
		err = v.checkKind(former, r.tree())
	}
	return v, err
}

// resume continues with the data that an attempt has staged.
func (r *replacement) resume(attempt string) error {
	data := r.staging.get(r.name)
	if data == nil || data.attempt != attempt {
		return errGone
	}
	r.Dir, r.labels = data.dir, data.labels
	return nil
}

// prepare makes an empty directory for the new data, on the right file system.
func (r *replacement) prepare(ctx context.Context, attempt string, mayBeUsed bool) error {
	v, err := r.check(ctx, mayBeUsed)
	if err != nil {
		return err
	}
	r.removeData()
	data, err := r.stageFor(ctx, v, attempt, r.labels)
	if err != nil {
		return err
	}
	r.Dir, r.Reserve, r.Volume, r.Owner = data.dir, data.reserve, v.dataDir(), v.owner()
	return nil
}

func (r *replacement) tree() string { return filepath.Join(r.Dir, archive.TreeName) }

// commit installs the staged tree, and returns the volume or path with the former data, or "". A volume keeps its
// token, so its record is right before and after the one system call that changes it.
func (r *replacement) commit(ctx context.Context) (older string, err error) {
	v, err := r.findUnused(ctx, r.name)
	if err != nil {
		return "", err
	}
	if v.path != "" {
		return v.replacePath(ctx, r.Dir, r.former)
	}
	if former, _ := localdata.Examine(v.dataDir()); former.Empty {
		return "", r.fill(ctx, v, r.Dir, r.labels)
	}
	aside := v
	former, err := archive.Measure(ctx, v.dataDir(), nil)
	if err == nil && r.former.Expendable != 0 && former.LastChange == r.former.Expendable {
		return "", r.swap(ctx, v, r.tree())
	}
	for at := cmp.Or(r.former.Since, time.Unix(0, former.LastChange)); err == nil && aside.exists; at = at.Add(time.Second) {
		aside, err = r.find(ctx, localvolume.OlderName(r.name, at))
	}
	// The new data passes through the other volume, so that the former data is never in a staging directory.
	if err == nil {
		err = r.fill(ctx, aside, r.Dir, stackLabel(v.labels))
	}
	if err != nil {
		return "", err
	}
	return aside.name, r.swap(ctx, v, aside.dataDir())
}
