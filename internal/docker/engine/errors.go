package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/containerd/errdefs/pkg/errhttp"
)

// StatusError is an error response of an engine, with its HTTP status and message.
type StatusError struct {
	Status  int
	Message string
}

func (e *StatusError) Error() string { return e.Message }

// Unwrap returns the errdefs error for the status, so that errdefs.IsNotFound and similar
// functions work.
func (e *StatusError) Unwrap() error { return errhttp.ToNative(e.Status) }

// UnreachableError is returned when a request did not reach an engine or the engine did not
// respond.
type UnreachableError struct {
	Name, Address string
	Err           error
}

func (e *UnreachableError) Error() string {
	return fmt.Sprintf("engine %s (%s) cannot be reached: %v", e.Name, e.Address, e.Err)
}

func (e *UnreachableError) Unwrap() error { return e.Err }

// Unavailable marks the error for errdefs.
func (e *UnreachableError) Unavailable() {}

// errStoppedAnswering cancels pending requests when the engine fails its health checks.
var errStoppedAnswering = errors.New("the engine has stopped answering")

// maxErrorBody is the maximum number of bytes read from an error response.
const maxErrorBody = 64 << 10

// RenameInError returns err with the container ID replaced by name in the engine's message.
func RenameInError(err error, id, name string) error {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return &StatusError{Status: status.Status, Message: strings.ReplaceAll(status.Message, id, name)}
	}
	return err
}

// ReadError converts an error response to a StatusError. It reads and closes the body.
func ReadError(resp *http.Response) error {
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	var payload struct {
		Message string `json:"message"`
	}
	msg := strings.TrimSpace(string(body))
	if json.Unmarshal(body, &payload) == nil && payload.Message != "" {
		msg = payload.Message
	}
	if msg == "" {
		msg = fmt.Sprintf("engine answered %s without a reason", resp.Status)
	}
	return &StatusError{Status: resp.StatusCode, Message: msg}
}
