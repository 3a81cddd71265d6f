package images

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// ImportOptions are the parameters of an import request.
type ImportOptions struct {
	Query url.Values // fromSrc, repo, tag, changes, message, platform and any others the engine knows
	// Body is the file system archive when fromSrc is "-". Its Close must unblock a pending
	// Read.
	Body    io.ReadCloser
	Length  int64 // of Body in bytes; -1 if unknown
	Header  http.Header
	Version apiversion.Version
}

// ImportImage imports an archive as an image on one engine and copies the image to all others.
// Importing the archive on each engine would create images with different IDs, because the ID
// depends on the creation time.
func (im *Images) ImportImage(ctx context.Context, o ImportOptions, emit Emit) error {
	engines := im.cluster.Writable()
	if len(engines) == 0 {
		return state.NoHealthyNode()
	}
	first, err := im.cluster.AnyEngine()
	if err != nil {
		return err
	}
	id, last, err := im.importOn(ctx, first, o, emit)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(engines, func(e *engine.Engine) bool { return e == first })
	if err := im.recordOn(ctx, nameRecord{Name: newName(o.Query)}, []*engine.Engine{first}, emit); err != nil {
		return err
	}
	copyErr := im.distributeImport(ctx, first, id, FamiliarName(newName(o.Query)), others, emit)
	// Clients read the image ID from the last message.
	if err := emit(append(last, '\n')); err != nil {
		return err
	}
	if copyErr != nil {
		return fmt.Errorf("image %s was imported on node %s, but not copied to all other nodes: %w", id, first.Name(), copyErr)
	}
	return nil
}

// distributeImport copies an imported image as it is: it comes from a trusted engine, and has the
// platform that the client has named, whatever its files are for.
func (im *Images) distributeImport(ctx context.Context, from *engine.Engine, id, tag string, to []*engine.Engine, emit Emit) error {
	if len(to) == 0 {
		return nil
	}
	saved, err := saveUnchecked(ctx, from, cmp.Or(tag, id), 0)
	if err != nil {
		return err
	}
	return im.loadCopy(ctx, saved, to, emit)
}

// importOn imports an image on one engine. It forwards the progress except for the last
// message, which contains the ID and is returned.
func (im *Images) importOn(ctx context.Context, e *engine.Engine, o ImportOptions, emit Emit) (id string, last []byte, err error) {
	defer im.cluster.RefreshImages(ctx, e)
	ctx, stop := engineContext(ctx, e)
	defer stop()
	r := engine.Request{Method: http.MethodPost, Path: "/images/create", Query: o.Query, Header: o.Header, Version: o.Version}
	if o.Query.Get("fromSrc") == "-" {
		r.Body, r.Length = o.Body, o.Length
	}
	body, err := openProgress(ctx, e, r)
	if err != nil {
		return "", nil, err
	}
	defer body.Close()
	var emitErr error
	err = readMessages(body, func(raw []byte, m *progressMessage) {
		if last != nil && emitErr == nil {
			emitErr = emit(append(last, '\n'))
		}
		last, id = slices.Clone(raw), ""
		if strings.HasPrefix(m.Status, "sha256:") {
			id = m.Status
		}
	})
	switch {
	case err != nil:
		return "", nil, err
	case emitErr != nil:
		return "", nil, emitErr
	case id == "":
		return "", nil, fmt.Errorf("engine %s did not report the ID of the imported image", e.Name())
	}
	return id, last, nil
}
