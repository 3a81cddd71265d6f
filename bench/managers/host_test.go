package managers

import (
	"net"
	"testing"
)

func TestNetworkDevice_countsBytes(t *testing.T) {
	l, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	w, err := deviceTo(l.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	before, err := w.bytes()
	if err != nil {
		t.Fatal(err)
	}
	const size = 10_000
	if _, err := l.WriteTo(make([]byte, size), l.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	after, err := w.bytes()
	if err != nil || after-before < size {
		t.Errorf("counted %d bytes on %s (%v), want at least %d", after-before, w, err, size)
	}
}
