package rawstream_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/rawstream"
)

// recorder is a writer that keeps each write.
type recorder struct {
	mu     sync.Mutex // guards writes
	writes []string
	err    error // returned by each write
}

func (r *recorder) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes = append(r.writes, string(p))
	return len(p), r.err
}

func (r *recorder) written() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.writes)
}

// inPieces returns a body that delivers data in the pieces of docker cp.
func inPieces(data []byte) io.ReadCloser {
	var pieces []io.Reader
	for piece := range slices.Chunk(data, 32<<10) {
		pieces = append(pieces, bytes.NewReader(piece))
	}
	return io.NopCloser(io.MultiReader(pieces...))
}

func TestBatched_makesPackageHTTPSendLargeChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := make([]byte, 4<<20+1)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
		request, err := http.NewRequest(http.MethodPut, "http://engine/archive", rawstream.Batched(inPieces(data)))
		if err != nil {
			t.Fatal(err)
		}
		var sent bytes.Buffer
		if err := request.Write(&sent); err != nil {
			t.Fatal(err)
		}
		if chunks := bytes.Count(sent.Bytes(), []byte("\r\n20000\r\n")); chunks != 30 {
			t.Errorf("got %d chunks of 128 KiB, want 30 between the first two and the last one", chunks)
		}
		received, err := http.ReadRequest(bufio.NewReader(&sent))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(received.Body); err != nil || !bytes.Equal(got, data) {
			t.Errorf("received %d bytes that differ from the %d sent, error %v", len(got), len(data), err)
		}
	})
}

func TestBatched_holdsDataForAMillisecondAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body, client := io.Pipe()
		defer client.Close()
		var out recorder
		go func() { _, _ = io.Copy(&out, rawstream.Batched(body)) }() // ends with the pipe
		for _, step := range []struct {
			send string
			wait time.Duration
			want []string
		}{
			{"a", 0, []string{"a"}},
			{"b", 0, []string{"a"}},
			{"c", time.Millisecond, []string{"a", "bc"}},
			{"", time.Millisecond, []string{"a", "bc"}},
			{"d", 0, []string{"a", "bc", "d"}},
		} {
			if _, err := io.WriteString(client, step.send); err != nil {
				t.Fatal(err)
			}
			<-time.After(step.wait)
			synctest.Wait()
			if got := out.written(); !slices.Equal(got, step.want) {
				t.Errorf("%s after sending %q: got the writes %q, want %q", step.wait, step.send, got, step.want)
			}
		}
	})
}

func TestBatched_writesWhatCameBeforeAReadError(t *testing.T) {
	broken := errors.New("broken")
	body := io.MultiReader(iotest.OneByteReader(strings.NewReader("abc")), iotest.ErrReader(broken))
	var out recorder
	_, err := io.Copy(&out, rawstream.Batched(io.NopCloser(body)))
	if got := strings.Join(out.written(), ""); got != "abc" || !errors.Is(err, broken) {
		t.Errorf("got %q and the error %v, want abc and %v", got, err, broken)
	}
}

func TestBatched_stopsAtAWriteError(t *testing.T) {
	out := recorder{err: errors.New("broken")}
	_, err := io.Copy(&out, rawstream.Batched(inPieces(make([]byte, 1<<20))))
	if writes := len(out.written()); writes != 1 || !errors.Is(err, out.err) {
		t.Errorf("got %d writes and the error %v, want 1 and %v", writes, err, out.err)
	}
}

type panicReader struct{}

func (panicReader) Read([]byte) (int, error) { panic(http.ErrAbortHandler) }

func TestBatched_writesNothingAfterAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out recorder
		defer func() {
			fault := recover()
			<-time.After(time.Second)
			if got := out.written(); fault == nil || !slices.Equal(got, []string{"a"}) {
				t.Errorf("got the panic %v and the writes %q, want only the first one", fault, got)
			}
		}()
		body := io.MultiReader(strings.NewReader("a"), strings.NewReader("b"), panicReader{})
		_, _ = io.Copy(&out, rawstream.Batched(io.NopCloser(body)))
	})
}
