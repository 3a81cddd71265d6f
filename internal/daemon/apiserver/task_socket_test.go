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
	l := p.OpenTaskSocket(filepath.Join(dir, "docker.sock"))
	if l == nil {
		t.Fatalf("OpenTaskSocket = %v; want the inherited listener", l)
	}
	defer l.Close()
	if len(p.listeners) != 1 || filepath.Base(p.listeners[0].Addr().String()) != "skep.sock" {
		t.Errorf("the remaining listeners are %v, want only skep.sock", p.listeners)
	}
}

func TestOpenReadSocket_neverServesTheWholeAPIOnAFormerOne(t *testing.T) {
	former := filepath.Join(t.TempDir(), "read", "api.sock")
	if err := os.Mkdir(filepath.Dir(former), 0o700); err != nil {
		t.Fatal(err)
	}
	inherited, err := net.Listen("unix", former)
	if err != nil {
		t.Fatal(err)
	}
	p := &Server{
		cfg: Config{Inherited: []*os.File{nil}}, listeners: []net.Listener{inherited},
		logger: slog.New(slog.DiscardHandler),
	}
	path := filepath.Join(t.TempDir(), "read", "api.sock")
	l := p.OpenReadSocket(path)
	if l == nil || len(p.listeners) != 0 {
		t.Fatalf("got %v, and the other listeners %v", l, p.listeners)
	}
	defer l.Close()
	for path, want := range map[string]os.FileMode{path: 0o666, filepath.Dir(path): 0o700} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v, %v; want the mode %v", path, info, err, want)
		}
	}
}

func TestOpenTaskSocket_replacesAnUnusedSocket(t *testing.T) {
	p := &Server{logger: slog.New(slog.DiscardHandler)}
	path := filepath.Join(t.TempDir(), "skep", "docker.sock")
	for range 2 {
		l := p.OpenTaskSocket(path)
		if l == nil {
			t.Fatalf("OpenTaskSocket = %v; want a new listener", l)
		}
		_ = l.Close()
		if _, err := os.Lstat(path); err != nil {
			t.Errorf("the socket file was removed on close, so containers can't mount it: %v", err)
		}
	}
}
