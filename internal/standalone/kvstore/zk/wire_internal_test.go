package zk

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestConn_waitsLessForTheFirstResponseThanForLaterOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer server.Close()
		w := newDialer(time.Minute)
		defer w.close()
		c := &conn{Conn: client, dialer: w}
		read := func() time.Duration {
			began := time.Now()
			_ = c.SetReadDeadline(began.Add(time.Hour))
			_, _ = c.Read(make([]byte, connectResponseLen))
			return time.Since(began)
		}
		if took := read(); took != firstResponseTimeout {
			t.Errorf("waited %v for the first response, want %v", took, firstResponseTimeout)
		}
		go func() { _, _ = server.Write(make([]byte, connectResponseLen)) }()
		read()
		if took := read(); took != time.Minute {
			t.Errorf("waited %v for a later response, want the session timeout", took)
		}
	})
}
