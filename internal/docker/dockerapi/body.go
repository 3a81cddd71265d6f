package dockerapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/containerd/errdefs"
)

// maxJSON is the largest request body, in bytes, that skep reads into memory.
const maxJSON = 8 << 20

// ReadJSON returns the request body, which must be JSON or empty. Like engines, it
// rejects other content types.
func ReadJSON(r *http.Request) ([]byte, error) {
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxJSON))
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return nil, fmt.Errorf("the request's body is larger than %d MiB: %w", maxJSON>>20, errdefs.ErrInvalidArgument)
	case err != nil:
		return nil, fmt.Errorf("read request: %v: %w", err, errdefs.ErrInvalidArgument)
	case len(body) == 0:
		return nil, nil
	}
	given := r.Header.Get("Content-Type")
	switch t, _, err := mime.ParseMediaType(given); {
	case err != nil:
		return nil, invalid("malformed Content-Type header (%s): %v", given, err)
	case t != "application/json":
		return nil, invalid("unsupported Content-Type header (%s): must be 'application/json'", given)
	}
	if !json.Valid(body) {
		return nil, invalid("invalid JSON: %v", json.Unmarshal(body, new(json.RawMessage)))
	}
	return body, nil
}

type badRequest struct{ text string }

func (e *badRequest) Error() string   { return e.text }
func (*badRequest) InvalidParameter() {}
func (*badRequest) Unwrap() error     { return errdefs.ErrInvalidArgument }

func invalid(format string, args ...any) error { return &badRequest{fmt.Sprintf(format, args...)} }

// Invalid returns an error with status 400.
func Invalid(format string, args ...any) error { return invalid(format, args...) }

type notImplemented struct{ text string }

func (e *notImplemented) Error() string { return e.text }
func (*notImplemented) Unwrap() error   { return errdefs.ErrNotImplemented }

// Unsupported returns a handler for operations that are not supported across
// engines. It responds with status 501 and why, which should say what to do instead.
func Unsupported(why string) Handler {
	return func(http.ResponseWriter, *http.Request, map[string]string) error { return &notImplemented{why} }
}
