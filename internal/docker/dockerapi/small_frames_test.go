package dockerapi_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/skep/skep/internal/docker/dockerapi"
)

func TestServer_sendsSmallFramesOverHTTP2(t *testing.T) {
	body := bytes.Repeat([]byte("0123456789"), 5000)
	received := make(chan struct{})
	server := dockerapi.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(body)
		_ = http.NewResponseController(w).Flush()
		<-received // so the end of the body arrives only by the flush
	}), slog.New(slog.DiscardHandler))
	server.Multiplexes, server.Grace = true, 0
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- server.Serve(ctx, listener) }()
	defer func() {
		close(received)
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	frames := getOverHTTP2(t, listener.Addr().String())
	var got []byte
	for len(got) < len(body) {
		frame, err := frames.ReadFrame()
		if err != nil {
			t.Fatal(err)
		}
		if data, ok := frame.(*http2.DataFrame); ok {
			if data.Length > 4<<10 {
				t.Fatalf("a frame has %d bytes, want at most 4 KiB", data.Length)
			}
			got = append(got, data.Data()...)
		}
	}
	if !bytes.Equal(got, body) {
		t.Error("the frames do not add up to the body")
	}
}

// getOverHTTP2 sends a request on a new connection, and returns the frames of that connection.
func getOverHTTP2(t *testing.T, address string) *http2.Framer {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn, err := net.Dial("tcp", address)
	must(err)
	t.Cleanup(func() { _ = conn.Close() })
	var headers bytes.Buffer
	encoder := hpack.NewEncoder(&headers)
	for name, value := range map[string]string{":method": "GET", ":scheme": "http", ":authority": "a", ":path": "/"} {
		must(encoder.WriteField(hpack.HeaderField{Name: name, Value: value}))
	}
	_, err = io.WriteString(conn, http2.ClientPreface)
	must(err)
	frames := http2.NewFramer(conn, conn)
	must(frames.WriteSettings())
	request := http2.HeadersFrameParam{StreamID: 1, BlockFragment: headers.Bytes(), EndStream: true, EndHeaders: true}
	must(frames.WriteHeaders(request))
	return frames
}
