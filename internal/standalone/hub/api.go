package hub

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	// maxBody is the maximum size of a request body in bytes.
	maxBody = 1 << 10
	// Tokens are created by hand, so a low rate is sufficient.
	createRate  = 0.2
	createBurst = 20
)

// api is the HTTP API of a store.
type api struct {
	store         *store
	requestLimits *rateLimiters // for all requests
	createLimits  *rateLimiters // for requests that create tokens
	logger        *slog.Logger
}

func newAPI(s *store, perSecond float64, logger *slog.Logger) *api {
	return &api{
		store:         s,
		requestLimits: newRateLimiters(rateLimit{rate: perSecond, burst: int(4*perSecond) + 1}),
		createLimits:  newRateLimiters(rateLimit{rate: createRate, burst: createBurst}),
		logger:        logger,
	}
}

func (f *api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	now := time.Now()
	if ok, after := f.requestLimits.allow(r.RemoteAddr, now); !ok {
		tooMany(w, after)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	kind, token := parsePath(r.URL.Path)
	switch kind {
	case health:
		f.health(w, r)
	case clusters:
		f.clusters(w, r, now)
	case cluster:
		f.cluster(w, r, token, now)
	default:
		writeError(w, http.StatusNotFound, "not found: use "+clustersPath+" and "+clustersPath+"/TOKEN, where a token is 32 digits and letters a to f")
	}
}

func (f *api) health(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		methodNotAllowed(w, "GET, HEAD")
		return
	}
	writeText(w, http.StatusOK, "ok\n")
}

func (f *api) clusters(w http.ResponseWriter, r *http.Request, now time.Time) {
	if r.Method != http.MethodPost {
		methodNotAllowed(w, "POST")
		return
	}
	if ok, after := f.createLimits.allow(r.RemoteAddr, now); !ok {
		tooMany(w, after)
		return
	}
	token, err := f.store.create(now)
	if err != nil {
		f.writeStoreError(w, err)
		return
	}
	writeText(w, http.StatusCreated, token)
}

func (f *api) cluster(w http.ResponseWriter, r *http.Request, token string, now time.Time) {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		f.list(w, r, token, now)
	case http.MethodPost:
		f.announce(w, r, token, now)
	case http.MethodDelete:
		f.remove(w, r, token, now)
	default:
		methodNotAllowed(w, "GET, HEAD, POST, DELETE")
	}
}

func (f *api) list(w http.ResponseWriter, r *http.Request, token string, now time.Time) {
	addresses, err := f.store.list(token, now)
	if err != nil {
		f.writeStoreError(w, err)
		return
	}
	body, err := json.Marshal(addresses)
	if err != nil {
		f.writeStoreError(w, err)
		return
	}
	sum := sha256.Sum256(body)
	tag := `"` + hex.EncodeToString(sum[:16]) + `"`
	w.Header().Set("ETag", tag)
	w.Header().Set("Cache-Control", "no-cache") // cacheable, but revalidated on each request
	if matches(r.Header.Get("If-None-Match"), tag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body)
}

// matches evaluates If-None-Match (RFC 9110, section 13.1.2).
func matches(header, tag string) bool {
	for one := range strings.SplitSeq(header, ",") {
		if one = strings.TrimPrefix(strings.TrimSpace(one), "W/"); one == tag || one == "*" {
			return true
		}
	}
	return false
}

func (f *api) announce(w http.ResponseWriter, r *http.Request, token string, now time.Time) {
	ttl, err := parseTTL(r.URL.Query())
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	body, err := io.ReadAll(r.Body)
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		writeError(w, http.StatusRequestEntityTooLarge, "the body is larger than "+strconv.Itoa(maxBody)+" bytes: send host:port and nothing else")
		return
	case err != nil:
		writeError(w, http.StatusBadRequest, "the body could not be read: send host:port")
		return
	}
	addr, err := parseAddress(string(body))
	if err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	if err := f.store.announce(token, addr, now, ttl); err != nil {
		f.writeStoreError(w, err)
		return
	}
	writeText(w, http.StatusOK, "registered\n")
}

func (f *api) remove(w http.ResponseWriter, r *http.Request, token string, now time.Time) {
	var err error
	if query := r.URL.Query(); query.Has("addr") {
		addr, bad := parseAddress(query.Get("addr"))
		if bad != nil {
			writeError(w, http.StatusBadRequest, bad.Error())
			return
		}
		err = f.store.withdraw(token, addr, now)
	} else {
		if r.URL.RawQuery != "" {
			// A misspelt addr must not delete the whole cluster.
			writeError(w, http.StatusBadRequest, "unknown query: use ?addr=host:port to remove an address, or no query to remove the token")
			return
		}
		err = f.store.remove(token)
	}
	if err != nil {
		f.writeStoreError(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// writeStoreError responds with an error of the store. Internal errors are logged and not sent.
func (f *api) writeStoreError(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, errUnknownToken):
		writeError(w, http.StatusNotFound, err.Error())
	case errors.Is(err, errFull):
		writeError(w, http.StatusInsufficientStorage, err.Error())
	default:
		f.logger.Error("cannot access the database file", "err", err)
		writeError(w, http.StatusInternalServerError, "the hub cannot access its database file: see its log")
	}
}

func tooMany(w http.ResponseWriter, after int) {
	w.Header().Set("Retry-After", strconv.Itoa(after))
	writeError(w, http.StatusTooManyRequests, "too many requests from your address: try again in "+strconv.Itoa(after)+" s")
}

func methodNotAllowed(w http.ResponseWriter, methods string) {
	w.Header().Set("Allow", methods)
	writeError(w, http.StatusMethodNotAllowed, "method not allowed: use "+methods)
}

func writeError(w http.ResponseWriter, status int, message string) {
	writeText(w, status, message+"\n")
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text)
}
