package apiserver

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestOpenTaskSocket_usesTheInheritedSocket(t *testing.T) {
	dir := t.TempDir()
	var inherited []*os.File
	for _, name := range []string{"skep.sock", "docker.sock"} {
		l, err := net.Listen("unix", filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		f, err := l.(*net.UnixListener).File()
		if err != nil {
			t.Fatal(err)
		}
		inherited = append(inherited, f)
	}
	p := &Server{cfg: Config{Hosts: []string{"fd://"}, Inherited: inherited}, logger: slog.New(slog.DiscardHandler)}
	if err := p.Open(); err != nil {
		t.Fatal(err)
	}
	defer func() { closeAll(p.listeners) }()
	l, kept := p.OpenTaskSocket(filepath.Join(dir, "docker.sock"))
	if l == nil || !kept {
		t.Fatalf("OpenTaskSocket = %v, %v; want the inherited listener and true", l, kept)
	}
	defer l.Close()
	if len(p.listeners) != 1 || filepath.Base(p.listeners[0].Addr().String()) != "skep.sock" {
		t.Errorf("the remaining listeners are %v, want only skep.sock", p.listeners)
	}
}

func TestOpenTaskSocket_replacesAnUnusedSocket(t *testing.T) {
	p := &Server{logger: slog.New(slog.DiscardHandler)}
	path := filepath.Join(t.TempDir(), "skep", "docker.sock")
	for range 2 {
		l, kept := p.OpenTaskSocket(path)
		if l == nil || kept {
			t.Fatalf("OpenTaskSocket = %v, %v; want a new listener and false", l, kept)
		}
		l.Close()
		if _, err := os.Lstat(path); err != nil {
			t.Errorf("the socket file was removed on close, so containers can't mount it: %v", err)
		}
	}
}
