package forward_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/cli/forward"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/skepclient"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// serveEcho is a manager with one task. The task repeats its input, and ends its output only if that is "complete".
func serveEcho(w http.ResponseWriter, r *http.Request) {
	if !strings.HasSuffix(r.URL.Path, "/forward") {
		fmt.Fprint(w, `[{"Slot":2,"Status":{"State":"running","ContainerStatus":{"ContainerID":"c"}}}]`)
		return
	}
	conn, _, _ := http.NewResponseController(w).Hijack()
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
	if input, _ := io.ReadAll(io.TeeReader(conn, conn)); string(input) == "complete" {
		rawstream.CloseWrite(conn)
	}
}

func TestServe_resetsAndReportsOnlyBrokenConnections(t *testing.T) {
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	manager := must(net.Listen("tcp", "127.0.0.1:0"))
	local := must(net.Listen("tcp", "127.0.0.1:0"))
	server := dockerapi.NewServer(http.HandlerFunc(serveEcho), slog.New(slog.DiscardHandler))
	serving.Go(func() { _ = server.Serve(ctx, manager) })
	api := skepclient.New(must(client.New(client.WithHost("tcp://" + manager.Addr().String()))))
	defer api.Close()
	reports := make(chan error, 2)
	target := forward.Target{API: api, Service: "db", Port: 5432}
	serving.Go(func() { _ = target.Serve(ctx, local, func(err error) { reports <- err }) })
	exchange := func(input string) ([]byte, error) {
		conn := must(net.Dial("tcp", local.Addr().String()))
		defer conn.Close()
		fmt.Fprint(conn, input)
		rawstream.CloseWrite(conn)
		return io.ReadAll(conn)
	}

	if got, err := exchange("complete"); string(got) != "complete" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := exchange("half"); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("got %v, want a reset", err)
	}
	if err := <-reports; !strings.Contains(err.Error(), "task db.2: the connection was cut") || len(reports) > 0 {
		t.Errorf("got the report %q, and %d more", err, len(reports))
	}
}
