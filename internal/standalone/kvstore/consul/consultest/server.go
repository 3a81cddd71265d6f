// Package consultest is a small fake Consul for tests: the sessions and keys of the HTTP API, with
// blocking queries, TTLs and lock delays.
//
// It was written from Consul's documentation (HTTP API: session, kv, blocking queries; sessions and
// distributed locks), and only its refusals were compared with a real agent. Where the documentation
// is open, it behaves in the way that is hardest for a client, unless Options says otherwise.
package consultest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

// Options configures the server.
type Options struct {
	// SessionTTLMin is Consul's session_ttl_min; 0 means its default of 10 s.
	SessionTTLMin time.Duration
	// Strict ends sessions exactly after their TTL, which Consul may do. Real servers, and this one
	// unless Strict, wait for twice the TTL.
	Strict bool
	// Token is required in each request; empty means none.
	Token string
}

// Server behaves like a Consul agent. It uses the time package's clock, so that tests in a synctest
// bubble control it.
type Server struct {
	options Options
	// ctx is cancelled by Close, and ends blocking queries.
	ctx    context.Context
	cancel context.CancelFunc

	// mu guards the fields below.
	mu       sync.Mutex
	index    uint64
	keys     map[string]*entry
	sessions map[string]*session
	// tombstones are the indexes of deleted keys: they count for queries on a prefix.
	tombstones map[string]uint64
	// delayed keys cannot be acquired before this time.
	delayed map[string]time.Time
	// changed is notified at each change.
	changed wake.Broadcast
	made    int
	token   string
	fail    func(*http.Request) (int, string)
	seen    []string
}

// entry is a key as in the API.
type entry struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte
	Session     string `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// New starts an empty server. The caller must call Close.
func New(o Options) *Server {
	if o.SessionTTLMin == 0 {
		o.SessionTTLMin = 10 * time.Second
	}
	s := &Server{
		options: o, index: 10, token: o.Token,
		keys: map[string]*entry{}, sessions: map[string]*session{},
		tombstones: map[string]uint64{}, delayed: map[string]time.Time{},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends timers and blocking queries.
func (s *Server) Close() {
	s.cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.sessions {
		one.expiry.Stop()
	}
}

// Fail makes requests fail for which f returns a status, with that status and text; status -1 makes
// them hang until they are cancelled. Nil ends this.
func (s *Server) Fail(f func(*http.Request) (status int, text string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail = f
}

// RequireToken replaces Options.Token for later requests.
func (s *Server) RequireToken(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token = token
}

// Requests returns method and path of each request since the last call.
func (s *Server) Requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := s.seen
	s.seen = nil
	return seen
}

// Sessions returns the names of all sessions, sorted.
func (s *Server) Sessions() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := []string{}
	for _, one := range s.sessions {
		names = append(names, one.Name)
	}
	slices.Sort(names)
	return names
}

// Rewind resets the index to n, like restoring an old snapshot. It does not wake blocking queries.
func (s *Server) Rewind(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index = n
	for _, e := range s.keys {
		e.ModifyIndex = min(e.ModifyIndex, n)
	}
	clear(s.tombstones)
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	fail, token := s.fail, s.token
	s.seen = append(s.seen, r.Method+" "+r.URL.Path)
	s.mu.Unlock()
	if fail != nil {
		switch status, text := fail(r); {
		case status < 0:
			select {
			case <-r.Context().Done():
			case <-s.ctx.Done():
			}
			return
		case status > 0:
			http.Error(w, text, status)
			return
		}
	}
	if token != "" && r.Header.Get("X-Consul-Token") != token {
		s.deny(w, r)
		return
	}
	verb := r.Method
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/v1/kv/") && verb == http.MethodGet:
		s.get(w, r, strings.TrimPrefix(path, "/v1/kv/"))
	case strings.HasPrefix(path, "/v1/kv/") && verb == http.MethodPut:
		s.put(w, r, strings.TrimPrefix(path, "/v1/kv/"))
	case strings.HasPrefix(path, "/v1/kv/") && verb == http.MethodDelete:
		s.delete(w, r, strings.TrimPrefix(path, "/v1/kv/"))
	case path == "/v1/session/create" && verb == http.MethodPut:
		s.createSession(w, r)
	case strings.HasPrefix(path, "/v1/session/renew/") && verb == http.MethodPut:
		s.renewSession(w, strings.TrimPrefix(path, "/v1/session/renew/"))
	case strings.HasPrefix(path, "/v1/session/destroy/") && verb == http.MethodPut:
		s.Expire(strings.TrimPrefix(path, "/v1/session/destroy/"))
		writeJSON(w, true)
	case strings.HasPrefix(path, "/v1/session/info/") && verb == http.MethodGet:
		s.showSession(w, strings.TrimPrefix(path, "/v1/session/info/"))
	default:
		http.Error(w, "Invalid URL path: not a recognized HTTP API endpoint", http.StatusNotFound)
	}
}

// deny responds to a request without the required token, as Consul 1.7.3 does. Anonymous lists of
// keys are not refused: they look empty.
func (s *Server) deny(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("X-Consul-Token") != "":
		http.Error(w, "ACL not found", http.StatusForbidden)
	case r.Method == http.MethodGet && r.URL.Query().Has("recurse"):
		_, index, _ := s.find(strings.TrimPrefix(r.URL.Path, "/v1/kv/"), true)
		w.Header().Set("X-Consul-Index", strconv.FormatUint(index, 10))
		w.WriteHeader(http.StatusNotFound)
	default:
		http.Error(w, "Permission denied", http.StatusForbidden)
	}
}

// get returns a key or, with recurse, all keys with this prefix. With an index, it blocks until
// there is a newer change or the wait time is over.
func (s *Server) get(w http.ResponseWriter, r *http.Request, key string) {
	q := r.URL.Query()
	recurse := q.Has("recurse")
	behind, err := strconv.ParseUint(q.Get("index"), 10, 64)
	if q.Has("index") && err != nil {
		http.Error(w, "Invalid index", http.StatusBadRequest)
		return
	}
	wait := 5 * time.Minute
	if text := q.Get("wait"); text != "" {
		if wait, err = time.ParseDuration(text); err != nil {
			http.Error(w, "Invalid wait time", http.StatusBadRequest)
			return
		}
	}
	wait = min(wait, 10*time.Minute)
	over := time.NewTimer(wait + wait/16)
	defer over.Stop()
	for waiting := behind > 0; ; {
		found, index, changed := s.find(key, recurse)
		if waiting && index <= behind {
			select {
			case <-changed:
				continue
			case <-over.C:
				waiting = false
				continue
			case <-r.Context().Done():
				return
			case <-s.ctx.Done():
				return
			}
		}
		w.Header().Set("X-Consul-Index", strconv.FormatUint(index, 10))
		w.Header().Set("X-Consul-KnownLeader", "true")
		w.Header().Set("X-Consul-LastContact", "0")
		if len(found) == 0 {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		writeJSON(w, found)
		return
	}
}

// find returns copies of the keys, the index of the response, and a channel that is closed at the
// next change.
func (s *Server) find(key string, recurse bool) ([]entry, uint64, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []entry
	var index uint64
	for name, e := range s.keys {
		if name == key || recurse && strings.HasPrefix(name, key) {
			found = append(found, *e)
			index = max(index, e.ModifyIndex)
		}
	}
	for name, at := range s.tombstones {
		if name == key || recurse && strings.HasPrefix(name, key) {
			index = max(index, at)
		}
	}
	slices.SortFunc(found, func(a, b entry) int { return strings.Compare(a.Key, b.Key) })
	if index == 0 {
		index = s.index
	}
	return found, index, s.changed.Next()
}

// put writes a key, optionally with cas, acquire or release.
func (s *Server) put(w http.ResponseWriter, r *http.Request, key string) {
	value, err := io.ReadAll(io.LimitReader(r.Body, 512<<10+1))
	if err != nil || len(value) > 512<<10 {
		http.Error(w, fmt.Sprintf("Request body(%d bytes) too large, max size: 524288 bytes.", len(value)), http.StatusRequestEntityTooLarge)
		return
	}
	q := r.URL.Query()
	flags, _ := strconv.ParseUint(q.Get("flags"), 10, 64)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.keys[key]
	holder := ""
	var locks uint64
	if e != nil {
		holder, locks = e.Session, e.LockIndex
	}
	switch {
	case key == "":
		http.Error(w, "Missing key name", http.StatusBadRequest)
		return
	case q.Has("acquire"):
		id := q.Get("acquire")
		switch until := s.delayed[key]; {
		case s.sessions[id] == nil:
			http.Error(w, fmt.Sprintf("rpc error making call: invalid session %q", id), http.StatusInternalServerError)
			return
		case holder == id:
		case holder != "", time.Now().Before(until):
			writeJSON(w, false)
			return
		default:
			locks++
		}
		holder = id
	case q.Has("release"):
		if holder == "" || holder != q.Get("release") {
			writeJSON(w, false)
			return
		}
		holder = ""
	case q.Has("cas"):
		at, _ := strconv.ParseUint(q.Get("cas"), 10, 64)
		if at == 0 && e != nil || at > 0 && (e == nil || e.ModifyIndex != at) {
			writeJSON(w, false)
			return
		}
	}
	s.change()
	created := s.index
	if e != nil {
		created = e.CreateIndex
	}
	s.keys[key] = &entry{Key: key, Value: value, Flags: flags, Session: holder, LockIndex: locks, CreateIndex: created, ModifyIndex: s.index}
	delete(s.tombstones, key)
	writeJSON(w, true)
}

func (s *Server) delete(w http.ResponseWriter, r *http.Request, key string) {
	q := r.URL.Query()
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.keys[key]; q.Has("cas") && (e == nil || strconv.FormatUint(e.ModifyIndex, 10) != q.Get("cas")) {
		writeJSON(w, false)
		return
	}
	for name := range s.keys {
		if name == key || q.Has("recurse") && strings.HasPrefix(name, key) {
			s.deleteKey(name)
		}
	}
	writeJSON(w, true)
}

// deleteKey deletes a key; mu must be held.
func (s *Server) deleteKey(key string) {
	s.change()
	delete(s.keys, key)
	s.tombstones[key] = s.index
}

// change increments the index and wakes blocking queries; mu must be held.
func (s *Server) change() {
	s.index++
	s.changed.Notify()
}

func writeJSON(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	// Writing fails only if the client has disconnected.
	_ = json.NewEncoder(w).Encode(body)
}
