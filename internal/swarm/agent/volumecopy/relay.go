package volumecopy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Copy is localvolume.Engines.Copy for two nodes.
func Copy(ctx context.Context, volume string, from, to Node, pass localvolume.Pass, progress func(copied int64)) error {
	if !pass.Continues {
		// Removing earlier attempts may take longer than a stream may stall.
		if err := to.Discard(ctx, volume, ""); err != nil {
			return &localvolume.TargetError{Err: err}
		}
		pass.Continues = seedMove(ctx, volume, from, to, pass.Attempt) == nil // or else all data is sent
	}
	query := attemptQuery(pass.Attempt)
	query.Set("defines", "1")
	query.Set("live", strconv.FormatBool(pass.Live))
	query.Set("continues", strconv.FormatBool(pass.Continues))
	query.Set("expendable", strconv.FormatInt(pass.Expendable, 10))
	r := &relay{volume: volume, from: from, to: to, progress: progress, patience: workTimeout}
	return r.run(ctx, newRequest(http.MethodPost, volume, opExport, query), newRequest(http.MethodPost, volume, opStage, query))
}

// seedMove lets a move begin with what the target has of a volume.
func seedMove(ctx context.Context, volume string, from, to Node, attempt string) error {
	usage, err := from.usage(ctx, volume, url.Values{"first": {"1"}, "labels": {"1"}})
	if err != nil {
		return err
	}
	body, _ := json.Marshal(usage) // it cannot fail
	seed := newRequest(http.MethodPost, volume, opSeed, attemptQuery(attempt))
	seed.Body, seed.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	// An empty index shows that the source takes one, before the target has any work.
	if err := from.call(ctx, newRequest(http.MethodPost, volume, opStoreIndex, attemptQuery(attempt)), nil); err != nil {
		return err
	}
	if err := to.callWithin(ctx, copyTimeout, seed, nil); err != nil {
		return err
	}
	_, err = passIndex(ctx, volume, opIndex, attemptQuery(attempt), from, to)
	return err
}

// passIndex takes the index that an operation returns from the receiver of a copy to its sender, and returns its size.
func passIndex(ctx context.Context, name, operation string, query url.Values, sender, receiver Node) (size int64, err error) {
	r := &relay{volume: "checksums", from: receiver, to: sender, progress: func(n int64) { size = n }, patience: workTimeout}
	err = r.run(ctx, newRequest(http.MethodPost, name, operation, query), newRequest(http.MethodPost, name, opStoreIndex, query))
	if err != nil {
		return 0, errors.New(err.Error()) // a TargetError would blame the wrong node
	}
	return size, nil
}

// relay passes the response of the source to the target. The first failure is the cause of ctx.
type relay struct {
	volume   string
	from, to Node
	progress func(copied int64)
	patience time.Duration // for the answer of the target after the stream
	ctx      context.Context
	cancel   context.CancelCauseFunc
	export   *http.Response
	answer   string // of the target
	watchdog *time.Timer
}

func (r *relay) sourceError(err error) error {
	return fmt.Errorf("cannot read volume %s on node %s: %w", r.volume, r.from.Name, err)
}

func (r *relay) targetError(err error) error {
	if status, ok := errors.AsType[*engine.StatusError](err); ok && status.Status == http.StatusBadRequest {
		return fmt.Errorf("node %s has rejected volume %s from node %s: %w", r.to.Name, r.volume, r.from.Name, err)
	}
	return &localvolume.TargetError{Err: fmt.Errorf("cannot copy volume %s to node %s: %w", r.volume, r.to.Name, err)}
}

var errStalled = fmt.Errorf("no data has moved for %s", stallTimeout)

// failAfter ends the copy with an error unless it is called again within d.
func (r *relay) failAfter(d time.Duration, blame func(error) error, err error) {
	r.stopWatchdog()
	r.watchdog = time.AfterFunc(d, func() { r.cancel(blame(err)) })
}

func (r *relay) stopWatchdog() {
	if r.watchdog != nil {
		r.watchdog.Stop()
	}
}

// run sends the response to export as the body of stage.
func (r *relay) run(ctx context.Context, export, stage *http.Request) error {
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.cancel(nil)
	defer r.stopWatchdog()
	if err := r.connect(export, stage); err != nil {
		return cmp.Or(context.Cause(r.ctx), err)
	}
	return nil
}

func (r *relay) connect(export, stage *http.Request) error {
	r.failAfter(stallTimeout, r.sourceError, errStalled)
	source, err := r.from.connect(r.ctx)
	if err != nil {
		return r.sourceError(err)
	}
	defer source.Close()
	r.export, err = source.roundTrip(export) //nolint:bodyclose // see call
	if err != nil {
		return r.sourceError(err)
	}
	r.failAfter(stallTimeout, r.targetError, errStalled)
	target, err := r.to.connect(r.ctx)
	if err != nil {
		return r.targetError(err)
	}
	defer target.Close()

	// The target may answer before it has read everything.
	var sending panics.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		stage.Body, stage.ContentLength = relayBody{r}, -1
		if err := stage.Write(target); err != nil {
			r.failAfter(answerGrace, r.targetError, err)
			return
		}
		r.failAfter(r.patience, r.targetError, errSlow(r.patience))
	})
	resp, err := target.readResponse() //nolint:bodyclose // see call
	if err != nil {
		err = r.targetError(err)
	} else {
		_ = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&r.answer) // most operations have none
	}
	r.cancel(err)
	return err
}

// relayBody is the body of the request to the target.
type relayBody struct{ *relay }

// Read reads from the source.
func (b relayBody) Read(p []byte) (int, error) {
	b.failAfter(stallTimeout, b.sourceError, errStalled)
	n, err := b.export.Body.Read(p)
	if message := b.export.Trailer.Get(errorTrailer); message != "" {
		err = errors.New(message)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		b.cancel(b.sourceError(errors.New(PlainText(err.Error()))))
	}
	b.failAfter(stallTimeout, b.targetError, errStalled)
	return n, err
}

// WriteTo copies in larger pieces than package http would, and reports the progress.
func (b relayBody) WriteTo(w io.Writer) (copied int64, err error) {
	buf := make([]byte, relayBuffer)
	for {
		n, readErr := b.Read(buf)
		if _, err := w.Write(buf[:n]); err != nil {
			return copied, err
		}
		copied += int64(n)
		b.progress(copied)
		if errors.Is(readErr, io.EOF) {
			return copied, nil
		}
		if readErr != nil {
			return copied, readErr
		}
	}
}

func (relayBody) Close() error { return nil }
