package image_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/testing/enginetest"
)

// spooled returns the number of deleted files below dir that this process has open: image
// data that is spooled for transfer.
func spooled(t *testing.T, dir string) (n int) {
	t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range links {
		to, err := os.Readlink(link) // the file may be closed by now
		if err == nil && strings.HasPrefix(to, dir+"/") && strings.HasSuffix(to, "(deleted)") {
			n++
		}
	}
	return n
}

// spoolIn makes archives spool to a temporary directory of the test. Engines must be
// started before: their sockets would be in it too, and the paths would be too long.
func spoolIn(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	return dir
}

// heapWatch records the peak heap size until stop is called.
func heapWatch() (stop func() (most uint64)) {
	end := make(chan struct{})
	var watching sync.WaitGroup
	var most uint64
	watching.Go(func() {
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			most = max(most, m.HeapAlloc)
			select {
			case <-end:
				return
			case <-tick.C:
			}
		}
	})
	return func() uint64 {
		close(end)
		watching.Wait()
		return most
	}
}

// throttled reads one megabyte per second until hurry is closed.
type throttled struct {
	io.Reader
	hurry <-chan struct{}
}

func (r throttled) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p[:min(len(p), 64<<10)])
	select {
	case <-r.hurry:
	case <-time.After(time.Duration(n) * time.Second / (1 << 20)):
	}
	return n, err
}

func TestLoad_takesLittleMemoryWithASlowEngine(t *testing.T) {
	const size = 100 << 20
	engines := enginetest.StartMany(t, 3)
	dir := spoolIn(t)
	hurry, quick, slow := make(chan struct{}), make(chan struct{}, 2), make(chan int64, 1)
	for i, e := range engines {
		e.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
			from := io.Reader(r.Body)
			if i == 1 {
				from = throttled{r.Body, hurry}
			}
			n, err := io.Copy(io.Discard, from)
			if n != size || err != nil {
				t.Errorf("%s read %d bytes, %v", e.Name(), n, err)
			}
			fmt.Fprintln(w, `{"stream":"Loaded image: a:1\n"}`)
			if i == 1 {
				slow <- n
			} else {
				quick <- struct{}{}
			}
		})
	}
	d := open(t, engines...)
	runtime.GC()
	most := heapWatch()
	upload := &watchedReader{Reader: io.LimitReader(zeros{}, size), ended: make(chan struct{})}
	go func() {
		defer close(hurry)
		<-upload.ended
		<-quick
		<-quick
		if len(slow) > 0 {
			t.Error("invalid test setup: the slow engine was as fast as the others")
		}
		if n := spooled(t, dir); n != 1 {
			t.Errorf("%d files keep the archive", n)
		}
	}()
	status, body := d.Call("POST", "/images/load", upload)
	if last, err := lastOf(messagesIn(t, body)); status != http.StatusOK || err != "" || last["n2"] != "Loading Image... : loaded" {
		t.Errorf("%d %s", status, body)
	}
	if used := most(); used > 64<<20 {
		t.Errorf("%d MB of memory were in use, want at most 64", used>>20)
	}
	if n := spooled(t, dir); n != 0 {
		t.Errorf("%d temporary files remain", n)
	}
}

// Failures of one engine during a load, after each engine has read part of the archive.
func TestLoad_continuesIfOneEngineFails(t *testing.T) {
	archive := strings.Repeat(" ", 3<<20) + saved(t, "a:1") // JSON ignores leading space
	for name, c := range map[string]struct {
		how func(w http.ResponseWriter, r *http.Request)
		err string
	}{
		"with an error status": {func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusInsufficientStorage)
			_, _ = io.WriteString(w, `{"message":"no space left on device"}`)
		}, "n2: no space left on device"},
		"with an error in its progress": {func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"errorDetail":{"message":"bad layer"},"error":"bad layer"}`+"\n")
		}, "n2: bad layer"},
		"with a closed connection": {hangUp, "n2: cannot be reached: "},
		// Either the write or the read may fail first, so the text of the error varies.
		"with a closed connection after the status": {func(w http.ResponseWriter, r *http.Request) { _ = http.NewResponseController(w).Flush(); hangUp(w, r) }, "n2: "},
		"with an invalid response":                  {func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") }, "n2: decode progress: "},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			dir := spoolIn(t)
			engines[1].Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
				_ = http.NewResponseController(w).EnableFullDuplex() // otherwise net/http reads the whole body first
				_, _ = io.ReadFull(r.Body, make([]byte, 1<<20))
				c.how(w, r)
			})
			d := open(t, engines...)
			status, body := d.Call("POST", "/images/load", strings.NewReader(archive))
			last, err := lastOf(messagesIn(t, body))
			if status != http.StatusOK || !strings.HasPrefix(err, c.err) || !strings.HasPrefix(last["n2"], "Loading Image... : "+strings.TrimPrefix(c.err, "n2: ")) {
				t.Errorf("got status %d, the final messages %q, error %q", status, last, err)
			}
			if last["n1"] != "Loading Image... : loaded" || last["n3"] != "Loading Image... : loaded" {
				t.Errorf("got the final messages %q", last)
			}
			wantNames(t, "a:1 on", with(engines, "a:1"), "n1", "n3")
			if n := spooled(t, dir); n != 0 {
				t.Errorf("%d temporary files remain", n)
			}
		})
	}
}

func TestLoad_continuesWithoutAnUnresponsiveEngine(t *testing.T) {
	archive := saved(t, "a:1")
	engines := enginetest.StartMany(t, 3)
	engines[1].Handle("POST", "/images/load", func(_ http.ResponseWriter, r *http.Request) {
		engines[1].Freeze()
		<-r.Context().Done()
	})
	d := openWith(t, multiengine.Config{ProbeInterval: 20 * time.Millisecond, FailureRetry: 1}, engines...)
	_, body := d.Call("POST", "/images/load", strings.NewReader(archive))
	last, err := lastOf(messagesIn(t, body))
	if !strings.Contains(err, "n2: ") || !strings.Contains(err, "stopped answering") || last["n1"] != "Loading Image... : loaded" || last["n3"] != "Loading Image... : loaded" {
		t.Errorf("got the final messages %q, error %q", last, err)
	}
	wantNames(t, "a:1 on", with(engines, "a:1"), "n1", "n3")
}

func TestLoad_removesItsFileWhenTheClientDisconnects(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	dir := spoolIn(t)
	ended := make(chan error, 2)
	for _, e := range engines {
		e.Handle("POST", "/images/load", func(_ http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			ended <- err
		})
	}
	d := open(t, engines...)
	ctx, cancel := context.WithCancel(t.Context())
	body, upload := io.Pipe()
	kept := make(chan int, 1)
	go func() {
		_, _ = upload.Write(bytes.Repeat([]byte("x"), 1<<20))
		for _, e := range engines {
			enginetest.Eventually(t, e.Name()+" is asked to load", func() bool { return len(e.Requests("POST /images/load")) > 0 })
		}
		kept <- spooled(t, dir)
		cancel()
		upload.CloseWithError(context.Canceled)
	}()
	if resp, err := d.Send(ctx, "POST", "/images/load", body); err == nil {
		resp.Body.Close()
		t.Errorf("got status %d after the client disconnected", resp.StatusCode)
	} else if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if n := <-kept; n != 1 {
		t.Errorf("the archive was kept in %d temporary files during the upload, want 1", n)
	}
	for range engines {
		if err := <-ended; err == nil {
			t.Error("an engine received a truncated archive without an error")
		}
	}
	enginetest.Eventually(t, "the temporary file is removed", func() bool { return spooled(t, dir) == 0 })
}

func TestLoad_reportsAFullDisk(t *testing.T) {
	const size = 16 << 20
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("mounting a small tmpfs is not possible: ", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	engines := enginetest.StartMany(t, 2)
	t.Setenv("TMPDIR", dir)
	ended := make(chan error, 2)
	for _, e := range engines {
		e.Handle("POST", "/images/load", func(_ http.ResponseWriter, r *http.Request) {
			_, err := io.Copy(io.Discard, r.Body)
			ended <- err
		})
	}
	d := open(t, engines...)
	status, body := d.Call("POST", "/images/load?quiet=1", io.LimitReader(zeros{}, size))
	if status != http.StatusInternalServerError || !strings.Contains(body, "not enough disk space to buffer the image") || !strings.Contains(body, "TMPDIR") {
		t.Errorf("%d %s", status, body)
	}
	for range engines {
		if err := <-ended; err == nil {
			t.Error("an engine received a truncated archive without an error")
		}
	}
	var stat unix.Statfs_t
	enginetest.Eventually(t, "the disk space is free again", func() bool { return unix.Statfs(dir, &stat) == nil && stat.Bavail == stat.Blocks })
}

// A client that is rejected while it is still sending must be able to read why.
func TestLoad_returnsTheReasonIfAllEnginesFail(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for _, e := range engines {
		e.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
			_ = http.NewResponseController(w).EnableFullDuplex()
			_, _ = io.ReadFull(r.Body, make([]byte, 1<<20))
			w.WriteHeader(http.StatusInsufficientStorage)
			_, _ = io.WriteString(w, `{"message":"no space left on device"}`)
		})
	}
	d := open(t, engines...)
	for range 5 {
		d.Want("POST", "/images/load", io.LimitReader(zeros{}, 64<<20), http.StatusInsufficientStorage, `{"message":"no space left on device"}`)
	}
}

// untilStatus reads a progress stream until a node has the given status.
func untilStatus(t *testing.T, in *bufio.Scanner, node, status string) {
	t.Helper()
	for in.Scan() {
		if m := messagesIn(t, in.Text())[0]; m.ID == node && m.Status == status {
			return
		}
	}
	t.Fatalf("the stream ended before node %s had the status %q: %v", node, status, in.Err())
}

// The slow engine continues only after the client has seen that the other has finished.
func TestProgress_showsOthersFinishBeforeASlowEngine(t *testing.T) {
	archive := saved(t, "a:1")
	for name, c := range map[string]struct{ path, engines, body, last string }{
		"pull": {"/images/create?fromImage=a&tag=1", "/images/create", "", "Pulling a:1... : Downloaded newer image for a:1"},
		"load": {"/images/load", "/images/load", archive, "Loading Image... : loaded"},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			engines[0].Publish(enginetest.Image{Tags: []string{"a:1"}})
			goOn := make(chan struct{})
			engines[1].Handle("POST", c.engines, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				fmt.Fprintln(w, `{"status":"Working","progressDetail":{}}`)
				_ = http.NewResponseController(w).Flush()
				select {
				case <-goOn:
				case <-r.Context().Done():
				}
				fmt.Fprintln(w, `{"errorDetail":{"message":"too late"},"error":"too late"}`)
			})
			resp := open(t, engines...).Do(t.Context(), "POST", c.path, strings.NewReader(c.body))
			defer resp.Body.Close()
			in := bufio.NewScanner(resp.Body)
			untilStatus(t, in, "n1", c.last)
			close(goOn)
			var rest strings.Builder
			for in.Scan() {
				rest.WriteString(in.Text() + "\n")
			}
			if _, err := lastOf(messagesIn(t, rest.String())); err != "n2: too late" {
				t.Errorf("the stream ended with the error %q, want \"n2: too late\"", err)
			}
		})
	}
}

func TestTagAndRemove_doNotWaitForAnUnresponsiveEngine(t *testing.T) {
	for name, c := range map[string]struct{ method, path, engines, did string }{
		"tag": {"POST", "/images/a:1/tag?repo=b&tag=1", "/images/a:1/tag", "tagged on n1, n3"},
		"rmi": {"DELETE", "/images/a:1", "/images/a:1", "removed on n1, n3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // connection attempts take a while to fail
			engines := enginetest.StartMany(t, 3)
			for _, e := range engines {
				e.AddImage(enginetest.Image{Tags: []string{"a:1"}})
			}
			engines[1].Handle(c.method, c.engines, func(_ http.ResponseWriter, r *http.Request) {
				engines[1].Freeze()
				<-r.Context().Done()
			})
			d := openWith(t, multiengine.Config{ProbeInterval: 20 * time.Millisecond, FailureRetry: 1}, engines...)
			status, body := d.Call(c.method, c.path, nil)
			if status < 500 || !strings.Contains(body, "n2: ") || !strings.Contains(body, "; "+c.did) {
				t.Errorf("%d %s", status, body)
			}
		})
	}
}
