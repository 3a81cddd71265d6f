package localdata

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/volume"
	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMachine returns a Machine with this process as its engine.
func newMachine(t *testing.T) *Machine {
	l, err := net.Listen("unix", "")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	dial := func(context.Context) (net.Conn, error) { return net.Dial("unix", l.Addr().String()) }
	return &Machine{Dial: dial, IssuesTokens: true}
}

func newVolume(t *testing.T) *volume.Volume {
	v := &volume.Volume{Name: "data", Driver: "local", Mountpoint: filepath.Join(t.TempDir(), "_data")}
	must(t, os.Mkdir(v.Mountpoint, 0o755))
	return v
}

func describe(t *testing.T, m *Machine, v *volume.Volume) Data {
	t.Helper()
	data, err := m.Volume(t.Context(), v)
	must(t, err)
	return data
}

func bind(t *testing.T, from, to string) (unmount func()) {
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil {
		t.Skipf("this test needs root: %v", err)
	}
	unmount = func() { _ = unix.Unmount(to, unix.MNT_DETACH) }
	t.Cleanup(unmount)
	return unmount
}

func TestVolume_keepsItsTokenUntilThatIsRetired(t *testing.T) {
	m, v := newMachine(t), newVolume(t)
	if got := describe(t, &Machine{Dial: m.Dial}, v); got.Token != "" {
		t.Errorf("a reader has issued a token: %+v", got)
	}
	first := describe(t, m, v)
	must(t, Retire(v.Mountpoint, "another"))
	if got := describe(t, m, v); got != first || got.Token == "" || !got.Empty {
		t.Errorf("got %+v after %+v", got, first)
	}
	must(t, Retire(v.Mountpoint, first.Token))
	if got := describe(t, m, v); got.Token == first.Token {
		t.Error("the token was not retired")
	}
}

func TestVolume_hasAnotherTokenWithoutItsDisk(t *testing.T) {
	for _, kind := range []string{"device", "device below the mount point", "link", "mount point"} {
		t.Run(kind, func(t *testing.T) {
			m, v, disk, point := newMachine(t), newVolume(t), t.TempDir(), t.TempDir()
			must(t, os.MkdirAll(disk+"/db/rows", 0o755))
			switch kind {
			case "device":
				v.Options = map[string]string{"o": "bind", "device": point}
			case "device below the mount point":
				v.Options = map[string]string{"o": "rw,rbind", "device": point + "/db"}
			case "link":
				must(t, errors.Join(os.Remove(v.Mountpoint), os.Symlink(point, v.Mountpoint)))
			case "mount point":
				point = v.Mountpoint
			}
			unmount := bind(t, disk, point)
			first := describe(t, m, v)
			unmount()
			if got := describe(t, m, v); got.Token == first.Token || got.Token == "" || !got.Empty || first.Empty {
				t.Errorf("%+v with the disk, and %+v without it", first, got)
			}
			bind(t, disk, point)
			if v.Options != nil {
				bind(t, v.Options["device"], v.Mountpoint) // as the engine does for a container
			}
			if got := describe(t, m, v); got != first {
				t.Errorf("got %+v, want %+v again", got, first)
			}
		})
	}
}

func TestDirectory_keepsItsTokenOnAnotherDevice(t *testing.T) {
	m, image := newMachine(t), filepath.Join(t.TempDir(), "disk")
	for _, inodeSize := range []string{"256", "128"} { // small inodes have no birth time
		var seen []Data
		prepare := `mkfs.ext4 -qF -I $3 "$1" 4M`
		for range 2 {
			point := t.TempDir()
			script := prepare + ` && cp "$1" "$2.img" && mount -o loop "$2.img" "$2"`
			if out, err := exec.Command("sh", "-c", script, "sh", image, point, inodeSize).CombinedOutput(); err != nil {
				t.Skipf("this test needs root and loop devices: %s", out)
			}
			t.Cleanup(func() { must(t, unix.Unmount(point, unix.MNT_DETACH)) })
			data, err := m.Directory(t.Context(), point)
			must(t, err)
			seen, prepare = append(seen, data), "true"
		}
		if seen[0] != seen[1] || seen[0].Token == "" || !seen[0].Empty {
			t.Errorf("a new disk with inodes of %s bytes: %+v", inodeSize, seen)
		}
	}
}

func TestDirectory_keepsNoDataInOtherFiles(t *testing.T) {
	m, dir := newMachine(t), t.TempDir()
	must(t, errors.Join(os.WriteFile(dir+"/file", nil, 0o600), unix.Mkfifo(dir+"/pipe", 0o600)))
	for name, want := range map[string]Data{
		"file": {Exists: true, Empty: true, Token: "file"},
		"pipe": {Exists: true}, "none": {Empty: true}, "file/below": {Empty: true},
	} {
		if got, err := m.Directory(t.Context(), filepath.Join(dir, name)); got != want || err != nil {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

func TestRead_blocksOneCallOnAHungMount(t *testing.T) {
	m, hung := newMachine(t), make(chan struct{})
	defer close(hung)
	var calls atomic.Int32
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 20 {
		_, err := m.read(ctx, "/nfs", func(context.Context) (Data, error) {
			calls.Add(1)
			cancel()
			<-hung
			return Data{}, nil
		})
		if err == nil || calls.Load() != 1 {
			t.Fatalf("%d calls, and the error %v", calls.Load(), err)
		}
	}
}
