package rawstream

import (
	"io"
	"maps"
	"net/http"
	"strings"
)

// EndToEnd returns the headers without hop-by-hop ones. Expect and Content-Length are removed too,
// because the proxy sets its own.
func EndToEnd(from http.Header) http.Header {
	h := from.Clone()
	for _, list := range from.Values("Connection") {
		for name := range strings.SplitSeq(list, ",") {
			h.Del(strings.TrimSpace(name))
		}
	}
	for _, name := range []string{"Connection", "Proxy-Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Content-Length", "Expect"} {
		h.Del(name)
	}
	return h
}

// CopyResponse copies the status, the length and the body of a response, and flushes data as it arrives,
// since users follow logs, events and progress. The caller must have set the other headers. It
// returns when the body has ended or the client has disconnected. If reading the body fails, it
// aborts the client's connection.
func CopyResponse(w http.ResponseWriter, resp *http.Response, body io.Reader) {
	if length := resp.Header["Content-Length"]; resp.ContentLength >= 0 && len(length) > 0 {
		w.Header()["Content-Length"] = length
	}
	w.WriteHeader(resp.StatusCode)
	out := &flushWriter{to: w}
	if resp.ContentLength != 0 {
		out.flush()
	}
	if _, err := copyBatched(out, body); err != nil && !out.failed {
		// The status has been sent; only an aborted connection signals an incomplete response.
		panic(http.ErrAbortHandler)
	}
}

// flushWriter sends each write to the client.
type flushWriter struct {
	to     http.ResponseWriter
	failed bool // the client has disconnected
}

func (w *flushWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	if w.failed = err != nil; !w.failed {
		w.flush()
	}
	return n, err
}

func (w *flushWriter) flush() {
	_ = http.NewResponseController(w.to).Flush() // the next Write returns the error
}

// Relay is CopyResponse for a response that a proxy passes on unchanged, with its headers and trailers.
func Relay(w http.ResponseWriter, resp *http.Response) {
	header := w.Header()
	maps.Copy(header, EndToEnd(resp.Header))
	CopyResponse(w, resp, resp.Body)
	for name, values := range resp.Trailer {
		header[http.TrailerPrefix+name] = values
	}
}
