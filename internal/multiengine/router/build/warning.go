package build

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"time"

	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/multiengine/builds"
)

// HeaderWarning has the warning for a build in the response to dockerapi.UntrackedBuildPath.
const HeaderWarning = "Skep-Build-Warning"

// WithWarning returns a writer that begins the output of a request for /build with a warning, if that is not empty.
// A quiet build gets none, because its client takes all output for the ID of the image.
func WithWarning(w http.ResponseWriter, r *http.Request, warning string) http.ResponseWriter {
	if warning == "" || dockerapi.Bool(r, "q") || builds.IsUpload(r.URL.Query()) {
		return w
	}
	if r.URL.Query().Get("version") == "2" {
		return &warningWriter{w, map[string]any{"id": "moby.buildkit.trace", "aux": finishedStep(warning)}}
	}
	return &warningWriter{w, map[string]any{"stream": warning + "\n"}}
}

type warningWriter struct {
	http.ResponseWriter
	message map[string]any
}

func (w *warningWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *warningWriter) WriteHeader(status int) {
	w.Header().Del("Content-Length")
	w.ResponseWriter.WriteHeader(status)
	if status == http.StatusOK {
		_ = json.NewEncoder(w).Encode(w.message) // the next Write returns the error
	}
}

// finishedStep returns a StatusResponse of BuildKit with one step. All clients show the names of steps.
func finishedStep(text string) []byte {
	const vertexes, id, name, started, completed = 1, 1, 3, 5, 6 // numbers of fields
	add := func(to []byte, field protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(to, field, protowire.BytesType), value)
	}
	now, _ := proto.Marshal(timestamppb.New(time.Now())) // cannot fail
	step := add(nil, id, []byte(digest.FromString(text)))
	step = add(step, name, []byte(text))
	step = add(step, started, now)
	step = add(step, completed, now)
	return add(nil, vertexes, step)
}

// Relay passes the calls in a request for /grpc to an engine's BuildKit. It begins the progress of each build with a
// warning, if that is not empty, and calls built before the client learns that a build has ended.
func Relay(w http.ResponseWriter, r *http.Request, to *engine.Engine, warning string, built func()) error {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	open, end := context.WithCancel(rawstream.StopOf(r))
	defer end()
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		h, err := to.Hijack(ctx, engine.Request{Method: http.MethodPost, Path: "/grpc", Header: r.Header.Clone()})
		if err != nil {
			return nil, err
		}
		context.AfterFunc(open, func() { _ = h.Conn.Close() })
		if !h.Upgraded {
			return nil, engine.ReadError(h.Response)
		}
		return &bufferedConn{Conn: h.Conn, in: h.Reader, closed: func() {}}, nil
	}
	relay := &httputil.ReverseProxy{
		Transport: transport, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite:      func(call *httputil.ProxyRequest) { call.Out.URL.Scheme, call.Out.URL.Host = "http", "buildkit" },
		ErrorHandler: func(w http.ResponseWriter, call *http.Request, err error) { failEveryCall(err.Error())(w, call) },
		ModifyResponse: func(resp *http.Response) error {
			switch method := resp.Request.URL.Path; {
			case resp.Header.Get("Grpc-Status") != "": // the call has ended without a message
			case method == "/moby.buildkit.v1.Control/Solve":
				built()
			case method == "/moby.buildkit.v1.Control/Status" && warning != "":
				step := finishedStep(warning)
				header := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(step))) // not compressed
				resp.Body = struct {
					io.Reader
					io.Closer
				}{io.MultiReader(bytes.NewReader(append(header, step...)), resp.Body), resp.Body}
			}
			return nil
		},
	}
	return acceptUpgrade(w, func(t *bufferedConn) { serveConn(open, t, relay) })
}
