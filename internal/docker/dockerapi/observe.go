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
		o := &observer{ResponseWriter: w, tell: tell, began: time.Now(), seen: Observation{Method: r.Method}}
		whole := false
		defer func() {
			if !whole {
				o.answered(http.StatusInternalServerError) // next has panicked
				return
			}
			o.answered(http.StatusOK) // the handler wrote nothing, which is an empty 200
		}()
		next.ServeHTTP(o, r.WithContext(context.WithValue(r.Context(), classKey{}, &o.seen.Class)))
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

// observer is a response writer that reports the request when its response starts.
type observer struct {
	http.ResponseWriter
	tell  func(Observation)
	began time.Time
	seen  Observation
	told  bool
}

func (o *observer) answered(status int) {
	if o.told {
		return
	}
	o.told = true
	o.seen.Status, o.seen.Took = status, time.Since(o.began)
	o.tell(o.seen)
}

func (o *observer) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		o.answered(status)
	}
	o.ResponseWriter.WriteHeader(status)
}

func (o *observer) Write(p []byte) (int, error) {
	o.answered(http.StatusOK)
	return o.ResponseWriter.Write(p)
}

// FlushError flushes the response; this starts it if nothing has been written yet.
func (o *observer) FlushError() error {
	o.answered(http.StatusOK)
	return http.NewResponseController(o.ResponseWriter).Flush()
}

// Hijack takes over the connection. It is reported as status 101.
func (o *observer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(o.ResponseWriter).Hijack()
	if err == nil {
		o.answered(http.StatusSwitchingProtocols)
	}
	return conn, rw, err
}

// Unwrap gives http.ResponseController access to the underlying writer, for deadlines.
func (o *observer) Unwrap() http.ResponseWriter { return o.ResponseWriter }
