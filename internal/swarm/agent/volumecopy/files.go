package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// Files are files of a project for a volume; see volumestatus.FilesSuffix.
type Files struct {
	Volume, Stack string
	// Fill is set if the volume is to get all entries. It must be empty then, or not exist.
	Fill    bool
	Archive io.Reader
	// Interrupt ends a blocked read of Archive.
	Interrupt func()
}

// SendFiles writes files into a volume, and returns volumestatus.FilesResponse.Kept.
func (n Node) SendFiles(ctx context.Context, files Files) (kept []string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer watchdog.Stop()
	query := url.Values{"stack": {files.Stack}, "fill": {strconv.FormatBool(files.Fill)}}
	r := newRequest(http.MethodPost, files.Volume, opFiles, query)
	r.Body = io.NopCloser(io.TeeReader(files.Archive, writerFunc(func(p []byte) (int, error) {
		watchdog.Reset(stallTimeout)
		return len(p), nil
	})))
	conn, err := n.connect(ctx)
	if err != nil {
		return nil, explainUnsupported(err)
	}
	var sending sync.WaitGroup // the node may answer before it has read everything
	defer sending.Wait()
	defer files.Interrupt()
	defer conn.Close()
	sending.Go(func() {
		if err := r.Write(conn); err != nil {
			time.AfterFunc(answerGrace, func() { cancel(err) })
		}
		watchdog.Reset(workTimeout)
	})
	resp, err := conn.readResponse() //nolint:bodyclose // see call
	if err == nil {
		err = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&kept)
	}
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), explainUnsupported(err))
	}
	for i := range kept {
		kept[i] = PlainText(kept[i])
	}
	return kept, nil
}

func explainUnsupported(err error) error {
	if errors.Is(err, ErrUnsupported) {
		return errdefs.ErrConflict.WithMessage("that node needs skep 0.3.0 or later, with --engine-api full")
	}
	return err
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
