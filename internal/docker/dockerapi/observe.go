package dockerapi

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"strings"
	"time"
)

// Observation describes one request, for metrics. It is made when the response starts:
// how long a stream of events or logs lasts depends on its reader.
type Observation struct {
	Method string
	// Class is the path pattern of the route, such as "/containers/{name}/json", or "" if
	// no route matched. This keeps the number of classes small, whatever clients request.
	Class  string
	Status int
	Took   time.Duration // until the response started
}

// observed returns a handler that calls tell once for each request.
func observed(tell func(Observation), next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, seen := time.Now(), Observation{Method: r.Method}
		answer := &statusRecorder{ResponseWriter: w, onStart: func(status int) {
			seen.Status, seen.Took = status, time.Since(began)
			tell(seen)
		}}
		whole := false
		defer func() {
			if !whole {
				answer.setStatus(http.StatusInternalServerError) // next has panicked
				return
			}
			answer.setStatus(http.StatusOK) // the handler wrote nothing, which is an empty 200
		}()
		next.ServeHTTP(answer, r.WithContext(context.WithValue(r.Context(), classKey{}, &seen.Class)))
		whole = true
	})
}

type classKey struct{}

// setRouteClass records which route matched the request.
func setRouteClass(r *http.Request, class string) {
	if seen, ok := r.Context().Value(classKey{}).(*string); ok {
		*seen = class
	}
}

// routeClass returns a route's path without the patterns of its variables.
func routeClass(path string) string {
	var b strings.Builder
	for rest := path; ; {
		before, after, found := strings.Cut(rest, "{")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		name, after, _ := strings.Cut(after, "}")
		name, _, _ = strings.Cut(name, ":")
		b.WriteString("{" + name + "}")
		rest = after
	}
}

// statusRecorder is a response writer that records the status with which the response starts.
type statusRecorder struct {
	http.ResponseWriter
	onStart func(status int) // called once, before the response starts; may be nil
	status  int              // 0 until then
}

func (s *statusRecorder) setStatus(status int) {
	if s.status != 0 {
		return
	}
	s.status = status
	if s.onStart != nil {
		s.onStart(status)
	}
}

func (s *statusRecorder) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		s.setStatus(status)
	}
	s.ResponseWriter.WriteHeader(status)
}

func (s *statusRecorder) Write(p []byte) (int, error) {
	s.setStatus(http.StatusOK)
	return s.ResponseWriter.Write(p)
}

// FlushError flushes the response; this starts it if nothing has been written yet.
func (s *statusRecorder) FlushError() error {
	s.setStatus(http.StatusOK)
	return http.NewResponseController(s.ResponseWriter).Flush()
}

// Hijack takes over the connection. It is recorded as status 101.
func (s *statusRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(s.ResponseWriter).Hijack()
	if err == nil {
		s.setStatus(http.StatusSwitchingProtocols)
	}
	return conn, rw, err
}

// Unwrap gives http.ResponseController access to the underlying writer, for deadlines.
func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }
