package dockerapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errhttp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/docker/engine"
)

// statusClientGone is the status that proxies log for a client that disconnected early.
// No client receives it.
const statusClientGone = 499

// StatusOf returns the HTTP status for an error: the engine's own status if an engine
// returned the error, the status for the gRPC code if a swarm manager did, and otherwise
// the status for the kind of error.
func StatusOf(err error) int {
	var refused *engine.StatusError
	var called interface{ GRPCStatus() *status.Status }
	switch {
	case errors.As(err, &refused) && refused.Status < http.StatusBadRequest && refused.Status != http.StatusNotModified:
		return http.StatusBadGateway // not an error for the engine, but no valid response either
	case errors.As(err, &refused):
		return refused.Status
	case errors.As(err, &called):
		return statusOfGRPCCode(called.GRPCStatus().Code())
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusGatewayTimeout
	case errdefs.IsUnavailable(err):
		return http.StatusServiceUnavailable
	default:
		return errhttp.ToHTTP(err)
	}
}

// statusOfGRPCCode returns the status with which engines in swarm mode report a manager's
// gRPC error. Clients use it to distinguish missing objects from failures.
func statusOfGRPCCode(c codes.Code) int {
	switch c {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists:
		return http.StatusConflict
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	default:
		return http.StatusInternalServerError
	}
}

// WriteError writes err as the response. If the client has disconnected, it writes only a
// status for the log.
func WriteError(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil {
		w.WriteHeader(statusClientGone)
		return
	}
	recordReason(r.Context(), err)
	writeError(w, StatusOf(err), err.Error())
}

func writeError(w http.ResponseWriter, status int, message string) {
	w.Header().Del("Content-Length")
	w.Header().Set("Content-Type", "application/json")
	if status == http.StatusNotModified {
		w.WriteHeader(status)
		return
	}
	body := marshal(map[string]string{"message": message})
	// Content-Length lets a client that is still sending its body know that it has read
	// the whole response.
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// WriteJSON writes v, encoded as JSON, as the response.
func WriteJSON(w http.ResponseWriter, status int, v any) error {
	return WriteRaw(w, status, marshal(v))
}

// WriteRaw writes a response that is already encoded as JSON.
func WriteRaw(w http.ResponseWriter, status int, body []byte) error {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, err := w.Write(body)
	_ = err // fails only if the client has disconnected
	return nil
}

// marshal encodes v as engines do: with a trailing newline, and without escaping "<".
func marshal(v any) []byte {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return []byte(`{"message":"the answer could not be encoded"}`)
	}
	return b.Bytes()
}
