package engineinfo

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// slowEngine returns a running Describer of an engine that sends body after delay, and the count of its requests.
func slowEngine(t *testing.T, delay time.Duration, body string) (*Describer, *atomic.Int32) {
	t.Helper()
	requests := new(atomic.Int32)
	serve := func(conn net.Conn) {
		defer conn.Close()
		r, err := http.ReadRequest(bufio.NewReader(conn))
		if err != nil {
			return
		}
		if r.URL.Path == "/info" || r.URL.Path == "/version" {
			requests.Add(1)
			_ = backoff.Sleep(t.Context(), delay)
		}
		_, _ = io.WriteString(conn, "HTTP/1.0 200 OK\r\n\r\n"+body)
	}
	d, err := New("unix:///engine", func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go serve(theirs)
		return ours, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	go d.Run(t.Context())
	return d, requests
}

func TestDescribe_usesALateAnswerAndBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, requests := slowEngine(t, 10*time.Second, `{"ServerVersion":"26.1.5"}`)
		for start := time.Now(); time.Since(start) < 10*time.Minute; time.Sleep(time.Second) {
			asked := time.Now()
			got, _ := d.Describe(t.Context())
			if took := time.Since(asked); took > patience {
				t.Fatalf("Describe took %s", took)
			}
			if time.Since(start) > 10*time.Second && got.GetEngine().GetEngineVersion() != "26.1.5" {
				t.Fatalf("after %s: %v", time.Since(start), got)
			}
		}
		if n := requests.Load(); n < 10 || n > 15 {
			t.Errorf("%d requests in 10 minutes, want 10 to 15", n)
		}
	})
}

func TestAwaitVersion_waitsForASlowAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, requests := slowEngine(t, time.Minute, `{"Version":"19.03.15","ApiVersion":"1.40"}`)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		if err := d.AwaitVersion(ctx); err == nil || requests.Load() != 1 {
			t.Errorf("got %v after %d requests, want a refusal after one", err, requests.Load())
		}
	})
}

func TestAwaitVersion_backsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, requests := slowEngine(t, 0, "not JSON")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		if err := d.AwaitVersion(ctx); err != nil || requests.Load() != 15 {
			t.Errorf("got %v after %d requests, want nil after 15", err, requests.Load())
		}
	})
}

func TestDescribe_usesTheConfiguredHostnameWithAndWithoutAnEngine(t *testing.T) {
	for _, info := range []string{`{"Name":"ip-10-0-0-5"}`, "not JSON"} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := slowEngine(t, 0, info)
			d.Hostname = "db-1"
			described, _ := d.Describe(t.Context())
			examined := d.Examine(t.Context())
			if described.GetHostname() != "db-1" || examined.Hostname != "db-1" {
				t.Errorf("with %s: got the hostnames %q and %q", info, described.GetHostname(), examined.Hostname)
			}
		})
	}
}
