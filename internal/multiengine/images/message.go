package images

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
)

// maxMessage is the maximum size of one message in a progress stream.
const maxMessage = 1 << 20 // bytes

// progressMessage is a message in the progress stream of a pull, load or import.
type progressMessage struct {
	Stream string          `json:"stream,omitempty"` // text to print verbatim
	Status string          `json:"status,omitempty"`
	Detail json.RawMessage `json:"progressDetail,omitempty"` // {} without a progress bar
	ID     string          `json:"id,omitempty"`             // layer ID; in messages from skep, the node's name
	Error  string          `json:"error,omitempty"`
	// ErrorDetail has the same text as Error; current clients read this one.
	ErrorDetail *errorDetail `json:"errorDetail,omitempty"`
}

type errorDetail struct {
	Message string `json:"message"`
}

func (m *progressMessage) err() error {
	switch {
	case m.ErrorDetail != nil && m.ErrorDetail.Message != "":
		return errors.New(m.ErrorDetail.Message)
	case m.Error != "":
		return errors.New(m.Error)
	default:
		return nil
	}
}

// hasProgress reports whether the message updates a progress bar.
func (m *progressMessage) hasProgress() bool {
	var at struct {
		Current int64 `json:"current"`
	}
	return len(m.Detail) > 0 && json.Unmarshal(m.Detail, &at) == nil && at.Current > 0
}

// openProgress sends a request, and returns the progress stream of its response.
func openProgress(ctx context.Context, e *engine.Engine, r engine.Request) (io.ReadCloser, error) {
	resp, err := e.Do(ctx, r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 400 {
		return nil, engine.ReadError(resp)
	}
	return resp.Body, nil
}

// readMessages calls each for every message of a progress stream. It returns the error if the
// stream reports one.
func readMessages(r io.Reader, each func(raw []byte, m *progressMessage)) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 0, 4096), maxMessage)
	for lines.Scan() {
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 {
			continue
		}
		var m progressMessage
		if err := json.Unmarshal(line, &m); err != nil {
			return fmt.Errorf("decode progress: %w", truncationError(err, line))
		}
		if err := m.err(); err != nil {
			return err
		}
		each(line, &m)
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("the connection broke: %w", err)
	}
	return nil
}

// truncationError returns io.ErrUnexpectedEOF if err means that the message was cut off, and
// err otherwise.
func truncationError(err error, line []byte) error {
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) && syntax.Offset == int64(len(line)) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// encode returns the message as a JSON line for the client.
func (m *progressMessage) encode() []byte {
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	rawjson.Must(enc.Encode(m))
	return buf.Bytes()
}

// ErrorMessage returns the message that ends a progress stream with an error.
func ErrorMessage(err error) []byte {
	m := progressMessage{Error: err.Error(), ErrorDetail: &errorDetail{err.Error()}}
	return m.encode()
}
