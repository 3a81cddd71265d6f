package dockerapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/skep/skep/internal/lib/audit"
)

// maxAuditedLine is the length in bytes up to which a line of a response is decoded. That of a prune has room for
// more than 10,000 IDs.
const maxAuditedLine = 1 << 20

// auditedResponse is a response writer that finds the outcome of a request. It reads the JSON lines of successful
// changes, because a stream with status 200 reports failures there.
type auditedResponse struct {
	statusRecorder
	record *auditRecord

	line     []byte // the incomplete last line
	found    findings
	hijacked bool
	flushed  bool
	complete bool // the handler has returned, and the client has not left a stream before
}

func newAuditedResponse(w http.ResponseWriter, record *auditRecord) *auditedResponse {
	onStart := func(status int) {
		record.mu.Lock()
		defer record.mu.Unlock()
		record.status = status
	}
	return &auditedResponse{statusRecorder: statusRecorder{ResponseWriter: w, onStart: onStart}, record: record}
}

func (a *auditedResponse) Write(p []byte) (int, error) {
	a.setStatus(http.StatusOK)
	isData := a.Header().Get("Content-Type") == "application/octet-stream" // such as the files of a volume
	if a.record.subject.effect == audit.Change && a.status < http.StatusMultipleChoices && !isData {
		for part := range bytes.Lines(p) {
			a.line = append(a.line, part[:min(len(part), maxAuditedLine-len(a.line))]...)
			if part[len(part)-1] == '\n' {
				a.endLine()
			}
		}
	}
	return a.ResponseWriter.Write(p)
}

func (a *auditedResponse) endLine() {
	a.found.add(a.line, a.status, a.record.request.URL.Path)
	a.line = a.line[:0]
}

// FlushError flushes the response; this starts it if nothing has been written yet.
func (a *auditedResponse) FlushError() error {
	a.flushed = true
	return a.statusRecorder.FlushError()
}

// Hijack takes over the connection. It is logged with status 101, before the client can use the stream.
func (a *auditedResponse) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := a.statusRecorder.Hijack()
	if err == nil {
		a.hijacked = true
		a.record.start()
	}
	return conn, rw, err
}

// end is called when the handler has returned, but not if it has aborted the response.
func (a *auditedResponse) end(request context.Context) {
	a.setStatus(http.StatusOK)
	a.endLine()
	stream := a.flushed && a.status == http.StatusOK && a.Header().Get("Content-Length") == ""
	a.complete = a.complete || !stream || request.Err() == nil
}

func (a *auditedResponse) denied() bool {
	return a.status == http.StatusUnauthorized || a.status == http.StatusForbidden
}

// outcome returns how the request has ended, and the reason if the status does not show it.
func (a *auditedResponse) outcome() (audit.Outcome, string) {
	switch {
	case a.hijacked:
		return audit.Ended, ""
	case a.denied():
		return audit.Denied, ""
	case a.found.failure:
		return audit.Failed, "the response stream reports an error"
	case a.status == statusClientGone, !a.complete && a.status < http.StatusBadRequest:
		return audit.Interrupted, ""
	case a.status >= http.StatusMultipleChoices && a.status != http.StatusNotModified:
		return audit.Failed, ""
	}
	return audit.OK, ""
}

// findings are what the lines of a response say about a change.
type findings struct {
	failure  bool
	id, name string   // of the object that was created
	listed   []string // names or IDs of the objects that were pruned or loaded
}

// maxListed bounds the memory for the objects of one response, and the entries for them.
const maxListed = 20_000

// responseLine has the fields of Docker's responses and progress messages that matter to the audit log.
type responseLine struct {
	ID, Name, Stream, Status string
	Error, ErrorDetail       any
	Aux                      struct{ ID string }

	ContainersDeleted, NetworksDeleted, VolumesDeleted []string
	ImagesDeleted                                      []struct{ Untagged, Deleted string }
}

var imageID = regexp.MustCompile(`^sha256:[0-9a-f]{64}\n$`)

// add reads one line of the response to a request for path.
func (f *findings) add(text []byte, status int, path string) {
	var line responseLine
	_ = json.Unmarshal(text, &line) // fields of other types stay empty
	tooLong := len(text) == maxAuditedLine
	if line.Error != nil || line.ErrorDetail != nil || tooLong && bytes.HasPrefix(text, []byte(`{"error`)) {
		f.failure = true
	}
	listed := slices.Concat(line.ContainersDeleted, line.NetworksDeleted, line.VolumesDeleted)
	for _, image := range line.ImagesDeleted {
		listed = append(listed, image.Untagged+image.Deleted)
	}
	switch {
	case status == http.StatusCreated && line.ID+line.Name != "":
		f.id, f.name = line.ID, line.Name
	case strings.HasSuffix(path, "/build") && line.Aux.ID != "":
		f.id = line.Aux.ID
	case strings.HasSuffix(path, "/build") && imageID.MatchString(line.Stream): // with --quiet
		f.id = strings.TrimSpace(line.Stream)
	case strings.HasSuffix(path, "/images/create") && strings.HasPrefix(line.Status, "sha256:"): // an import
		f.id = line.Status
	case strings.HasSuffix(path, "/images/load") && strings.HasPrefix(line.Stream, "Loaded image"):
		_, image, _ := strings.Cut(strings.TrimSpace(line.Stream), ": ")
		if !slices.Contains(f.listed, image) { // each engine reports it
			listed = append(listed, image)
		}
	}
	f.listed = append(f.listed, listed[:min(len(listed), maxListed-len(f.listed))]...)
}
