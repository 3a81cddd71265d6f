package dockerapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/audit"
)

// Audit configures the audit log of a handler. The log has every request that may change something, whether or
// not a route knows it, reads that may return credentials, and every request that is denied.
type Audit struct {
	Log *audit.Log // nil for none
	Via audit.Via
	// TaskOf returns the name of the task of a container, or "". It may be nil.
	TaskOf func(ctx context.Context, container string) string
}

// startDelay is how long a request may last before the log has an entry for its start. Most end sooner, and need
// only one entry. A raw stream has that entry at once.
const startDelay = time.Second

// Wrap returns a handler that logs the requests of next. It is for handlers that are not behind [Guard].
func (a Audit) Wrap(next http.Handler) http.Handler {
	return withUserMiddleware(a.requests(a.responses(next)))
}

// requests is the middleware that writes the entries. It comes before authorization, to see denied requests.
func (a Audit) requests(next http.Handler) http.Handler {
	if a.Log == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		record := &auditRecord{
			Audit: a, request: r, subject: subjectOf(r),
			requestID: cmp.Or(w.Header().Get(requestIDHeader), newRequestID()),
		}
		r = r.WithContext(context.WithValue(r.Context(), auditKey{}, record))
		if record.subject.fromBody != nil && r.ContentLength != 0 {
			record.body = &recordedBody{ReadCloser: r.Body}
			r.Body = record.body
		}
		if record.subject.effect != audit.Read {
			late := time.AfterFunc(startDelay, record.start)
			defer late.Stop()
		}
		defer record.end()
		next.ServeHTTP(w, r)
	})
}

// responses is the middleware that finds the outcome. It comes after authorization: if a plugin withholds a
// response, the change has still been made.
func (a Audit) responses(next http.Handler) http.Handler {
	if a.Log == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		record := recordOf(r.Context())
		record.response = newAuditedResponse(w, record)
		next.ServeHTTP(record.response, r)
		record.response.end(r.Context())
	})
}

// EngineRequests returns a callback that logs the requests that are sent to engines for users.
func EngineRequests(log *audit.Log) func(context.Context, *engine.Engine, *engine.Request, int, error) {
	return func(ctx context.Context, e *engine.Engine, r *engine.Request, status int, err error) {
		record := recordOf(ctx)
		if record == nil {
			return
		}
		entry := audit.Entry{
			Time: time.Now().UTC(), User: UserOf(ctx), Method: r.Method, Path: r.Path, Node: e.Name(), Status: status,
			Request: record.requestID, Effect: effectOf(r.Method, r.Path),
		}
		if err != nil {
			entry.Error = err.Error() // of the connection
		}
		log.Write(entry)
	}
}

// Identify tells the audit log which object a handler has found for the name or ID in the request of ctx.
func Identify(ctx context.Context, id, name string) {
	if record := recordOf(ctx); record != nil {
		record.mu.Lock()
		defer record.mu.Unlock()
		record.id, record.name = id, name
	}
}

// MarkComplete tells the audit log that a stream has been written whole, so that the client's leaving is no interruption.
func MarkComplete(ctx context.Context) {
	if record := recordOf(ctx); record != nil && record.response != nil {
		record.response.complete = true
	}
}

// recordReason gives the audit log the reason of an error that offers one. The texts of other errors may have secrets.
func recordReason(ctx context.Context, err error) {
	var explained interface{ AuditReason() string }
	if record := recordOf(ctx); record != nil && errors.As(err, &explained) {
		record.mu.Lock()
		defer record.mu.Unlock()
		record.reason = explained.AuditReason()
	}
}

type auditKey struct{}

// recordOf returns the record of the request of ctx; nil without an audit log.
func recordOf(ctx context.Context) *auditRecord {
	record, _ := ctx.Value(auditKey{}).(*auditRecord)
	return record
}

// auditRecord collects what the audit log says about one request.
type auditRecord struct {
	Audit
	request   *http.Request
	requestID string
	subject   subject
	body      *recordedBody // nil unless the body names the object
	started   sync.Once

	// Only the request's handler uses these.
	response *auditedResponse // nil if the request was denied
	denial   *requestError    // of the request or its response, by the Authorizer

	mu       sync.Mutex // guards the fields below, which start reads from a timer
	status   int
	id, name string
	reason   string
}

// start writes the entry for the start of the request, unless there is one or the request has ended.
func (a *auditRecord) start() {
	a.started.Do(func() {
		entry := a.entry()
		entry.Outcome = audit.Started
		a.Log.Write(entry)
	})
}

// end writes the entry for the end of the request, and one for each object that the response lists.
func (a *auditRecord) end() {
	a.started.Do(func() {}) // waits for start, or prevents it
	if a.isPlainRead() {
		return
	}
	entry := a.entry()
	var listed []string
	if a.response != nil {
		outcome, reason := a.response.outcome()
		entry.Outcome, entry.Error = outcome, cmp.Or(reason, entry.Error)
		entry.ID = cmp.Or(entry.ID, plainName(a.response.found.id))
		entry.Name = cmp.Or(entry.Name, plainName(a.response.found.name))
		listed = a.response.found.listed
	}
	switch {
	case a.denial == nil:
	case a.response != nil && a.subject.effect == audit.Change:
		entry.Error = "response " + a.denial.summary()
	default:
		entry.Status, entry.Outcome, entry.Error = a.denial.status, audit.Denied, a.denial.summary()
	}
	a.Log.Write(entry)
	for _, name := range listed {
		entry.Name, entry.ID = plainName(name), ""
		a.Log.Write(entry)
	}
}

// isPlainRead reports whether the request needs no entry.
func (a *auditRecord) isPlainRead() bool {
	if a.subject.effect != audit.Read || a.denial != nil {
		return false
	}
	return a.response == nil || !a.response.denied() && !a.response.hijacked
}

// entry returns an entry with what is known so far, without an outcome.
func (a *auditRecord) entry() audit.Entry {
	ctx, s := a.request.Context(), a.subject
	if a.body != nil {
		s.fromBody(&s, a.body.names())
	}
	_, path, _ := apiversion.CutPath(a.request.URL.Path)
	entry := audit.Entry{
		Time: time.Now().UTC(), User: UserOf(ctx), Method: a.request.Method, Path: path,
		Request: a.requestID, Via: a.Via, Effect: s.effect, Object: s.object, Target: plainName(s.target), Settings: s.settings,
	}
	if client := peerOf(ctx); client != nil {
		entry.Container, entry.Task = client.container, client.task(ctx, a.TaskOf)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	entry.Status, entry.ID, entry.Name = a.status, a.id, cmp.Or(a.name, plainName(s.name))
	entry.Error = a.reason
	return entry
}
