package dockerapi

import (
	"context"
	"net/http"
	"strings"
	"sync"

	"github.com/gorilla/mux"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Handler handles one request. If it returns an error before it has written anything, the
// error becomes the response. Nil without a write is an empty 200.
type Handler func(w http.ResponseWriter, r *http.Request, vars map[string]string) error

// Route is a method and a path without an API version. The pattern "{name:.*}" matches
// slashes too, for NODE/name and for image names. If several routes match, the one
// registered first is used.
type Route struct {
	Method  string
	Path    string
	Handler Handler
}

// Router is a group of routes.
type Router interface{ Routes() []Route }

// NewHandler returns a handler for the routes of all routers, in order, behind [Guard].
func NewHandler(o Options, routers ...Router) http.Handler { return Guard(o, Routes(o, routers...)) }

// Routes is NewHandler without [Guard]. It is for routes behind another handler that is
// guarded as a whole.
func Routes(o Options, routers ...Router) http.Handler {
	// A daemon has several sockets that most nodes never use, and each route needs a regular expression.
	compiled := sync.OnceValue(func() http.Handler { return compile(o, routers) })
	return o.version(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { compiled().ServeHTTP(w, r) }))
}

func compile(o Options, routers []Router) http.Handler {
	// Paths are not cleaned: mux would redirect to the cleaned path, which has lost its
	// version, and "/web" is a valid container name.
	m := mux.NewRouter().SkipClean(true)
	for _, router := range routers {
		for _, route := range router.Routes() {
			m.Methods(route.Method).Path(route.Path).Handler(handle(route))
		}
	}
	if o.CORS {
		m.Methods(http.MethodOptions).Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	}
	notFound := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, http.StatusNotFound, "page not found")
	})
	m.NotFoundHandler, m.MethodNotAllowedHandler = notFound, notFound
	return m
}

func handle(route Route) http.Handler {
	class := routeClass(route.Path)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setRouteClass(r, class)
		if err := route.Handler(w, r, mux.Vars(r)); err != nil {
			WriteError(w, r, err)
		}
	})
}

type versionKey struct{}

// VersionOf returns the API version that a request uses: the one in its path, or else the
// newest.
func VersionOf(r *http.Request) apiversion.Version {
	v, _ := r.Context().Value(versionKey{}).(apiversion.Version)
	return v
}

func withVersion(r *http.Request, v apiversion.Version) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), versionKey{}, v))
}

// Bool parses a boolean query parameter as engines do: "", 0, no, false and none are
// false, everything else is true.
func Bool(r *http.Request, key string) bool {
	switch strings.ToLower(strings.TrimSpace(r.URL.Query().Get(key))) {
	case "", "0", "no", "false", "none":
		return false
	default:
		return true
	}
}
