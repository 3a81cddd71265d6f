package volumecopy

import (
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

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/lib/panics"
)

// Files are a tar archive for a volume; see volumestatus.FilesSuffix and ImportSuffix.
type Files struct {
	Volume, Stack string
	// Fill is set if the volume is to get all entries. It must be empty then, or not exist.
	Fill    bool
	Archive io.Reader
	// Interrupt ends a blocked read of Archive.
	Interrupt func()
	// Warn, which may be nil, gets volumestatus.Imported.Warning.
	Warn func(text string)
}

// SendFiles writes files into a volume, and returns volumestatus.FilesResponse.Kept.
func (n Node) SendFiles(ctx context.Context, files Files) (kept []string, err error) {
	query := url.Values{"stack": {files.Stack}, "fill": {strconv.FormatBool(files.Fill)}}
	err = n.upload(ctx, newRequest(http.MethodPost, files.Volume, opFiles, query), files, stallTimeout, &kept)
	for i := range kept {
		kept[i] = PlainText(kept[i])
	}
	return kept, err
}

// upload sends a request with an archive that may stall for the time patience, and decodes the response into answer.
func (n Node) upload(ctx context.Context, r *http.Request, files Files, patience time.Duration, answer any) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(patience, func() { cancel(fmt.Errorf("no data has moved for %s", patience)) })
	defer watchdog.Stop()
	body := io.TeeReader(files.Archive, writerFunc(func(p []byte) (int, error) {
		watchdog.Reset(patience)
		return len(p), nil
	}))
	r.Body = io.NopCloser(inLargePieces{body})
	conn, err := n.connect(ctx)
	if err != nil {
		return explainUnsupported(err)
	}
	var sending panics.WaitGroup // the node may answer before it has read everything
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
		err = json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(answer)
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), explainUnsupported(err))
	}
	if files.Warn != nil {
		files.Warn(PlainText(resp.Header.Get(warningHeader)))
	}
	return nil
}

func explainUnsupported(err error) error {
	if errors.Is(err, ErrUnsupported) {
		return errdefs.ErrConflict.WithMessage("that node needs skep with --engine-api full")
	}
	return err
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// inLargePieces is a body that is sent with fewer system calls than package http would make.
type inLargePieces struct{ io.Reader }

// WriteTo implements io.WriterTo.
func (b inLargePieces) WriteTo(w io.Writer) (int64, error) {
	return io.CopyBuffer(writerFunc(w.Write), b.Reader, make([]byte, relayBuffer))
}
