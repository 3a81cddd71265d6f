package build_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestBuild_saysThatFROMGetsAnOlderImage(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for i, id := range []string{"a", "b"} {
		engines[i].AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID(id), Tags: []string{"base:1"}})
	}
	buildKit := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
		_ = call.RecvMsg(new(wrapperspb.BytesValue))
		_ = call.SendMsg(wrapperspb.Bytes([]byte("first step"))) // the client notices a failure
		return status.Error(codes.Aborted, "the step has failed")
	}))
	listener := bufconn.Listen(1 << 16)
	go func() { _ = buildKit.Serve(listener) }()
	defer buildKit.Stop()
	engines[0].Handle("POST", "/grpc", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
		defer conn.Close()
		server, err := listener.Dial()
		if err != nil {
			t.Error(err)
			return
		}
		defer server.Close()
		go func() { _, _ = io.Copy(conn, server) }()
		_, _ = io.Copy(server, conn)
	})
	d := open(t, engines...)
	const warning = "FROM gets an older image for base:1"
	for path, want := range map[string]bool{"/build": true, "/build?q=1": false} {
		if _, output := d.Call("POST", path, nil); strings.Contains(output, warning) != want {
			t.Errorf("%s has the output %s", path, output)
		}
	}

	call, err := d.control().NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/moby.buildkit.v1.Control/Status")
	if err != nil {
		t.Fatal(err)
	}
	var step wrapperspb.BytesValue
	if err := call.SendMsg(&step); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{warning, "first step"} {
		if err := call.RecvMsg(&step); err != nil || !strings.Contains(string(step.GetValue()), want) {
			t.Fatalf("got %q, %v, want %q", step.GetValue(), err, want)
		}
	}
	if err := call.RecvMsg(&step); status.Code(err) != codes.Aborted {
		t.Errorf("the call has ended with %v", err)
	}
}
