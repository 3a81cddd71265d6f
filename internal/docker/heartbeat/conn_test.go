package heartbeat_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/heartbeat"
)

// link joins two connections like a load balancer, which closes them when a direction has been idle for 50 s.
type link struct {
	a, b   *heartbeat.Conn
	outage atomic.Pointer[time.Time] // nothing arrives before that time
	close  func()
}

func withLink(t *testing.T, test func(*testing.T, *link)) {
	synctest.Test(t, func(t *testing.T) {
		wireA, nearA := net.Pipe()
		wireB, nearB := net.Pipe()
		l := &link{a: heartbeat.New(wireA), b: heartbeat.New(wireB)}
		l.close = func() {
			_ = nearA.Close()
			_ = nearB.Close()
		}
		l.cut(0)
		go l.relay(nearA, nearB)
		go l.relay(nearB, nearA)
		go l.a.Run(wireA)
		go l.b.Run(wireB)
		defer time.Sleep(time.Hour) // the bubble fails if a goroutine is left then
		defer l.a.Close()
		defer l.b.Close()
		test(t, l)
	})
}

func (l *link) cut(d time.Duration) { l.outage.Store(new(time.Now().Add(d))) }

func (l *link) relay(from, to net.Conn) {
	underWay := make(chan []byte, 1000)
	defer close(underWay)
	go func() {
		defer l.close()
		for packet := range underWay {
			time.Sleep(time.Until(*l.outage.Load()))
			_, _ = to.Write(packet)
		}
	}()
	for buf := make([]byte, 64<<10); ; {
		_ = from.SetReadDeadline(time.Now().Add(50 * time.Second))
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		underWay <- bytes.Clone(buf[:n])
	}
}

func sendAll(c *heartbeat.Conn, data []byte) {
	_, _ = c.Write(data)
	_ = c.CloseWrite()
}

func expect(t *testing.T, c net.Conn, want []byte) {
	t.Helper()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("got %d bytes and %v, want the %d that were sent", len(got), err, len(want))
	}
}

func moreThanTheWindow() []byte {
	data := make([]byte, 5<<20)
	_, _ = rand.Read(data)
	return data
}

func TestConn_outlastsSilenceAndShortCuts(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		time.Sleep(time.Hour)
		sendAll(l.a, []byte("question"))
		expect(t, l.b, []byte("question"))
		l.cut(20 * time.Second)
		time.Sleep(time.Hour)
		sendAll(l.b, []byte("answer"))
		expect(t, l.a, []byte("answer"))
	})
}

func TestConn_waitsForPausedReadersAtBothEnds(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		data := moreThanTheWindow()
		go sendAll(l.a, data)
		go sendAll(l.b, data)
		time.Sleep(time.Hour)
		expect(t, l.a, data)
		expect(t, l.b, data)
	})
}

func TestConn_failsAtBothEndsWhenThePeerIsGone(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		began := time.Now()
		l.cut(10 * time.Minute)
		_, writeErr := l.a.Write(moreThanTheWindow())
		_, readErr := io.ReadAll(l.b)
		for _, err := range []error{writeErr, readErr} {
			if err == nil || !strings.Contains(err.Error(), "has not answered") || time.Since(began) != 30*time.Second {
				t.Errorf("got %v after %v", err, time.Since(began))
			}
		}
	})
}

func TestConn_deliversAllDataAfterClose(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		data := moreThanTheWindow()[:4<<20]
		l.cut(10 * time.Second)
		sendAll(l.a, data)
		_ = l.a.Close()
		time.Sleep(time.Hour)
		expect(t, l.b, data)
	})
}

func TestConn_neverTakesABreakForTheEnd(t *testing.T) {
	for name, end := range map[string]func(*link){
		"balancer": func(l *link) { l.close() },
		"peer":     func(l *link) { _ = l.a.Close() },
	} {
		withLink(t, func(t *testing.T, l *link) {
			_, _ = io.WriteString(l.a, "half")
			synctest.Wait()
			end(l)
			if got, err := io.ReadAll(l.b); string(got) != "half" || err == nil {
				t.Errorf("closed by the %s: got %q, %v", name, got, err)
			}
		})
	}
}

func TestConn_endsAtFramesThatBreakTheProtocol(t *testing.T) {
	for _, frames := range []string{"?\x00\x00", "A\x00\x00", strings.Repeat("D\x00\x01x", 200)} {
		synctest.Test(t, func(t *testing.T) {
			wire, _ := net.Pipe()
			c := heartbeat.New(wire)
			defer c.Close()
			go c.Run(strings.NewReader(frames))
			synctest.Wait()
			if _, err := io.ReadAll(c); err == nil || !strings.Contains(err.Error(), "unexpected frame") {
				t.Errorf("%.4q: got %v", frames, err)
			}
		})
	}
}
