package images

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"sync"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/images/spool"
	"github.com/skep/skep/internal/multiengine/state"
)

// LoadOptions are the parameters of a load request.
type LoadOptions struct {
	Query url.Values // quiet, platform and any others the engine knows
	Quiet bool
	// Body is the archive. Its Close must unblock a pending Read.
	Body    io.ReadCloser
	Version apiversion.Version
}

// LoadImages loads an archive of images into every engine that answers. The archive is read
// once, at the client's speed, while each engine loads it at its own speed. Nothing is emitted
// until the archive has been read, unless all engines have finished before.
func (im *Images) LoadImages(ctx context.Context, o LoadOptions, emit Emit) error {
	engines := im.cluster.Writable()
	if len(engines) == 0 {
		return state.NoHealthyNode()
	}
	job := &imageJob{title: loading, quiet: o.Quiet, doneStatus: loaded, afterUpload: true}
	job.trusted = map[*engine.Engine]bool{}
	for _, e := range im.cluster.TrustedEngines() {
		job.trusted[e] = true
	}
	err := im.loadFrom(ctx, o.Body, job, engines, o, emit)
	loadedOn := map[string][]*engine.Engine{}
	var workers []*engine.Engine
	for _, p := range job.parts {
		for _, name := range p.loaded {
			loadedOn[name] = append(loadedOn[name], p.m)
		}
		if p.err == nil && !job.trusted[p.m] {
			workers = append(workers, p.m)
		}
	}
	for name, on := range loadedOn {
		err = cmp.Or(err, im.recordOn(ctx, nameRecord{Name: name}, append(on, workers...), emit))
	}
	return err
}

// Status messages of an engine that loads an image.
const (
	loading = "Loading Image..."
	loaded  = "loaded"
)

// loadFrom spools an archive and loads it into the engines. It closes src.
func (im *Images) loadFrom(ctx context.Context, src io.ReadCloser, job *imageJob, engines []*engine.Engine, o LoadOptions, emit Emit) error {
	defer src.Close()
	archive, err := spool.New(spool.Dir())
	if err != nil {
		return err
	}
	defer archive.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		filling sync.WaitGroup
		fillErr error
		filled  = make(chan struct{})
	)
	filling.Go(func() {
		defer close(filled)
		fillErr = archive.Fill(ctx, src)
	})
	if job.afterUpload {
		job.outputReady = filled
	}
	failed := job.run(ctx, engines, emit, func(ctx context.Context, e *engine.Engine, reporter *progressReporter) error {
		defer im.cluster.RefreshImages(ctx, e)
		body := archive.Reader(ctx)
		defer body.Close()
		return streamRequest(ctx, e, engine.Request{
			Method: http.MethodPost, Path: "/images/load", Query: o.Query, Version: o.Version,
			Header: http.Header{"Content-Type": {"application/x-tar"}}, Body: body, Length: -1,
		}, reporter)
	})
	select {
	case <-filled:
		if fillErr != nil && len(failed) > 0 {
			// The engines' errors only say that the archive ended early.
			return fillErr
		}
	default:
		// No engine needs the rest.
		cancel()
		src.Close()
	}
	filling.Wait()
	return imageJobError(failed, len(engines))
}
