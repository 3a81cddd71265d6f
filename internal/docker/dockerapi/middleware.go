package dockerapi

import (
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
)

// Options configure the middleware.
type Options struct {
	Logger *slog.Logger
	// APIVersion returns the newest API version to advertise at the moment.
	APIVersion func() apiversion.Version
	// MaxVersion is the newest API version that routes accept; zero means apiversion.Max.
	MaxVersion apiversion.Version
	// Server is the value of the Server header.
	Server string
	CORS   bool
	// Experimental is the value of the Docker-Experimental header.
	Experimental bool
	// Permit returns an error if a request is denied before Authorizer is asked; nil permits all.
	Permit func(*http.Request) error
	// Authorizer authorizes each request and response; nil allows all.
	Authorizer *Authorizer
	// Observe is called once for each request, when its response starts; nil for none.
	Observe func(Observation)
	Audit   Audit
	// CutExecs may be nil.
	CutExecs *CutExecs
}

// Guard wraps h in all middleware except the one that removes the API version from the
// path. It is for handlers that forward requests unchanged, for example to another
// manager: requests must be authorized here, where the client is known.
func Guard(o Options, h http.Handler) http.Handler {
	h = o.Audit.responses(o.CutExecs.Wrap(h))
	if o.Authorizer != nil {
		// Plugins see the path with its version, so they are called before it is removed.
		h = o.Authorizer.wrap(h)
	}
	if o.Permit != nil {
		h = o.permitted(h)
	}
	h = o.headers(o.Audit.requests(h))
	if o.CORS {
		h = cors(h)
	}
	if o.Observe != nil {
		h = observed(o.Observe, h)
	}
	return o.recover(o.log(withUserMiddleware(h)))
}

// permitted answers the requests that Permit denies with its error, and passes the others to next.
func (o Options) permitted(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := o.Permit(r)
		if err == nil {
			next.ServeHTTP(w, r)
			return
		}
		refuse := func(w http.ResponseWriter, _ *http.Request) { writeError(w, StatusOf(err), err.Error()) }
		recordReason(r.Context(), err)
		o.Audit.responses(http.HandlerFunc(refuse)).ServeHTTP(w, r)
	})
}

// recover turns a panic into an error response, so that it ends only its own request.
func (o Options) recover(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := &statusRecorder{ResponseWriter: w}
		w = answer
		defer func() {
			fault := recover()
			if fault == nil {
				return
			}
			if fault == http.ErrAbortHandler {
				panic(fault)
			}
			o.Logger.Error("fault in a request", "method", r.Method, "path", r.URL.Path, "fault", fault, "stack", string(debug.Stack()))
			if answer.status != 0 {
				// Only an aborted connection shows the client that the response is
				// incomplete.
				panic(http.ErrAbortHandler)
			}
			writeError(w, http.StatusInternalServerError, "internal error: see the log of skep")
		}()
		next.ServeHTTP(w, r)
	})
}

// log logs each request without its query and body, which may have secrets.
func (o Options) log(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := newRequestID()
		began := time.Now()
		w.Header().Set(requestIDHeader, id)
		// Read before next runs: the version middleware removes the version from the
		// path.
		path := r.URL.Path
		next.ServeHTTP(w, r)
		o.Logger.Debug("request", "id", id, "method", r.Method, "path", path, "took", time.Since(began))
	})
}

// requestIDHeader is the response header with the ID that logs have for the request.
const requestIDHeader = "X-Request-Id"

func newRequestID() string {
	id := make([]byte, 8)
	_, _ = rand.Read(id)
	return hex.EncodeToString(id)
}

func cors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Access-Control-Allow-Origin", "*")
		h.Set("Access-Control-Allow-Headers", "Origin, X-Requested-With, Content-Type, Accept")
		h.Set("Access-Control-Allow-Methods", "GET, POST, DELETE, PUT, OPTIONS, HEAD")
		next.ServeHTTP(w, r)
	})
}

// headers sets the headers that engines send with every response.
func (o Options) headers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Server", o.Server)
		h.Set("Api-Version", o.APIVersion().String())
		h.Set("Ostype", "linux")
		h.Set("Docker-Experimental", strconv.FormatBool(o.Experimental))
		next.ServeHTTP(w, r)
	})
}

// version parses the API version in the path and removes it for the routes.
func (o Options) version(next http.Handler) http.Handler {
	newest := o.MaxVersion
	if newest.IsZero() {
		newest = apiversion.Max
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		given, rest, ok := apiversion.CutPath(r.URL.Path)
		if !ok {
			next.ServeHTTP(w, withVersion(r, o.APIVersion()))
			return
		}
		v, err := apiversion.Parse(given)
		switch {
		case err != nil:
			writeError(w, http.StatusBadRequest, err.Error())
		case v.Less(apiversion.Min):
			writeError(w, http.StatusBadRequest, "client version "+given+" is too old. Minimum supported API version is "+apiversion.Min.String()+", please upgrade your client to a newer version")
		case newest.Less(v):
			writeError(w, http.StatusBadRequest, "client version "+given+" is too new. Maximum supported API version is "+newest.String())
		default:
			r = withVersion(r, v)
			u := *r.URL
			u.Path, u.RawPath = rest, ""
			r.URL = &u
			next.ServeHTTP(w, r)
		}
	})
}
