package preflight_test

import (
	"archive/tar"
	"cmp"
	"debug/elf"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/agent/executor/docker/preflight"
)

// test/executor compares the verdicts with those of real engines.

type imageFile struct {
	mode    fs.FileMode
	content string // or the target of a link
}

// engine simulates the requests of a check. The checked container has the ID "task".
type engine struct {
	files     map[string]imageFile
	volume    volume.Volume
	kernel    string
	logStatus int
	// mountError is the answer to requests that make a mount; "hang" gives none.
	mountError string
	gone       bool // containers have been removed

	reads   int           // requests for the files of containers
	created int           // probes
	probes  int           // that exist
	mounts  []mount.Mount // of the last probe
	mounted []mount.Mount // by all requests
}

func (e *engine) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	var answer any
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "/containers/create"):
		var body container.CreateRequest
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			return nil, err
		}
		e.probes, e.mounts = e.probes+1, body.HostConfig.Mounts
		e.created++
		answer = container.CreateResponse{ID: "probe"}
	case r.Method == http.MethodDelete:
		e.probes, e.mounts = e.probes-1, nil
	case strings.Contains(path, "/volumes/"):
		answer = e.volume
	case strings.HasSuffix(path, "/info"):
		answer = map[string]string{"KernelVersion": e.kernel}
	case strings.HasSuffix(path, "/logs"):
		w.WriteHeader(cmp.Or(e.logStatus, http.StatusOK))
		answer = "invalid size"
	case !strings.HasSuffix(path, "/archive"):
		panic("unexpected request " + path)
	case len(e.mounts) > 0 && e.mountError == "hang":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case len(e.mounts) > 0 && e.mountError != "":
		e.mounted = append(e.mounted, e.mounts...)
		http.Error(w, e.mountError, http.StatusInternalServerError)
	default:
		e.mounted = append(e.mounted, e.mounts...)
		if err := e.archive(w, r.URL.Query().Get("path")); err != nil {
			return nil, err
		}
	}
	if answer != nil {
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			return nil, err
		}
	}
	return w.Result(), nil
}

func (e *engine) archive(w http.ResponseWriter, name string) error {
	e.reads++
	f, ok := e.files[name]
	if len(e.mounts) > 0 && name == e.mounts[0].Target {
		f, ok = e.files["/"], true
	}
	if !ok || e.gone {
		http.Error(w, "not found", http.StatusNotFound)
		return nil
	}
	stat, err := json.Marshal(container.PathStat{Mode: f.mode})
	if err != nil {
		return err
	}
	w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(stat))
	out := tar.NewWriter(w)
	if f.mode&fs.ModeSymlink != 0 {
		return out.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: f.content})
	}
	if err := out.WriteHeader(&tar.Header{Name: "file", Size: int64(len(f.content))}); err != nil {
		return err
	}
	_, err = out.Write([]byte(f.content))
	return err
}

func program(machine elf.Machine) imageFile {
	header := make([]byte, 64)
	copy(header, elf.ELFMAG+"\x02\x01\x01")
	binary.LittleEndian.PutUint16(header[16:], uint16(elf.ET_EXEC))
	binary.LittleEndian.PutUint16(header[18:], uint16(machine))
	return imageFile{0o755, string(header)}
}

// setup is a check that passes, until a test changes it.
type setup struct {
	engine
	c     container.InspectResponse
	old   *container.InspectResponse
	cache *preflight.Cache
}

func newSetup() *setup {
	dir := imageFile{mode: fs.ModeDir | 0o755}
	s := &setup{c: container.InspectResponse{
		ID: "task", Image: "image", Path: "app", Config: &container.Config{},
		HostConfig: &container.HostConfig{Runtime: "runc", LogConfig: container.LogConfig{Type: "json-file"}},
	}}
	s.volume, s.kernel = volume.Volume{Driver: "local"}, preflight.KernelRelease()
	s.files = map[string]imageFile{
		"/": dir, "/usr": dir, "/usr/bin": dir, "/etc": dir,
		"/bin": {fs.ModeSymlink, "usr/bin"}, "/current": {fs.ModeSymlink, "/data/v1"},
		"/loop":        {fs.ModeSymlink, "loop"},
		"/usr/bin/app": {0o755, "#! /bin/sh -e\n"}, "/usr/bin/sh": {0o755, "a binary"},
		"/usr/bin/vax": program(elf.EM_VAX), // no machine has an emulator for it
		"/etc/passwd":  {0o644, "root:x:0:0\n app:x:7:7"},
	}
	return s
}

func mountVolume(c *container.InspectResponse, target, subpath string) {
	c.Mounts = append(c.Mounts, container.MountPoint{Type: mount.TypeVolume, Name: "v", Destination: target, RW: true})
	options := &mount.VolumeOptions{Subpath: subpath}
	c.HostConfig.Mounts = append(c.HostConfig.Mounts, mount.Mount{Target: target, VolumeOptions: options})
}

// wantRefusal runs the check. An empty text means that it must pass.
func (s *setup) wantRefusal(t *testing.T, text string) {
	t.Helper()
	api, err := client.New(client.WithHost("unix:///simulated"), client.WithAPIVersion("1.45"),
		client.WithHTTPClient(&http.Client{Transport: &s.engine}))
	if err != nil {
		t.Fatal(err)
	}
	check := preflight.Check{Engine: api, Container: &s.c, Predecessor: s.old, Logger: slog.New(slog.DiscardHandler)}
	check.Cache = s.cache
	err = check.Run(t.Context())
	if (err == nil) != (text == "") || (err != nil && !strings.Contains(err.Error(), text)) {
		t.Errorf("Run = %v, want %q", err, text)
	}
	if s.probes != 0 {
		t.Errorf("%d probes are left", s.probes)
	}
}

func TestRun_refusesOnlyWhatCannotStart(t *testing.T) {
	for _, c := range []struct {
		name, refusal string
		change        func(*setup)
	}{
		{"a script behind a link", "", func(*setup) {}},
		{"a relative command", "", func(s *setup) { s.c.Path, s.c.Config.WorkingDir = "../bin/app", "/bin" }},
		{"a missing command", "not found in $PATH", func(s *setup) { s.c.Path = "none" }},
		{"another PATH", "not found in $PATH", func(s *setup) { s.c.Config.Env = []string{"PATH=/bin", "PATH=/etc"} }},
		{"no program", "is not executable", func(s *setup) { s.c.Path = "/etc/passwd" }},
		{"a missing interpreter", "interpreter of /usr/bin/app", func(s *setup) { delete(s.files, "/usr/bin/sh") }},
		{"a loop of links", "", func(s *setup) { s.c.Path = "/loop" }},
		{"a link into a volume", "", func(s *setup) { s.c.Path = "/current/app"; mountVolume(&s.c, "/data", "") }},
		{"a volume in PATH", "", func(s *setup) { s.c.Path = "none"; mountVolume(&s.c, "/bin", "") }},
		{"a runtime that adds programs", "", func(s *setup) { s.c.Path, s.c.HostConfig.Runtime = "none", "nvidia" }},
		{"a container that is gone", "", func(s *setup) { s.gone = true }},
		{"a user", "", func(s *setup) { s.c.Config.User = "app:12" }},
		{"a missing user", "unable to find user ap:", func(s *setup) { s.c.Config.User = "ap" }},
		{"a missing group", "unable to find group app", func(s *setup) { s.c.Config.User = "7:app" }},
		{"a further group", "unable to find group a", func(s *setup) { s.c.HostConfig.GroupAdd = []string{"1", "a"} }},
		{"a volume on a file", "mount a directory at", func(s *setup) { mountVolume(&s.c, "/etc/passwd", "") }},
		{"a bad log option", "invalid size", func(s *setup) { s.logStatus = http.StatusInternalServerError }},
		{"logs that are forbidden", "", func(s *setup) { s.logStatus = http.StatusForbidden }},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSetup()
			c.change(s)
			s.wantRefusal(t, c.refusal)
		})
	}
}

func TestRun_refusesAnotherProcessorOnlyIfThisKernelDoes(t *testing.T) {
	sibling, known := map[string]elf.Machine{"amd64": elf.EM_386, "arm64": elf.EM_ARM}[runtime.GOARCH]
	if runtime.GOOS != "linux" || !known {
		t.Skip("the processors of this machine are not known")
	}
	s := newSetup()
	s.files["/usr/bin/sh"] = program(sibling)
	s.wantRefusal(t, "")
	s.c.Path = "vax"
	s.wantRefusal(t, "exec format error: the program is for vax")
	s.kernel = "that of a virtual machine"
	s.wantRefusal(t, "")
}

func TestRun_refusesABinaryWithoutItsLoader(t *testing.T) {
	machine, known := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[runtime.GOARCH]
	if !known {
		t.Skip("the processors of this machine are not known")
	}
	header := elf.Header64{Machine: uint16(machine), Phoff: 64, Phentsize: 56, Phnum: 2}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01")
	content, err := binary.Append(nil, binary.LittleEndian, struct {
		Header   elf.Header64
		Segments [2]elf.Prog64
	}{header, [2]elf.Prog64{{Type: uint32(elf.PT_PHDR)}, {Type: uint32(elf.PT_INTERP), Off: 64 + 2*56}}})
	if err != nil {
		t.Fatal(err)
	}
	s := newSetup()
	s.files["/usr/bin/sh"] = imageFile{0o755, string(content) + "/bin/ld.so\x00"}
	s.wantRefusal(t, `"/bin/ld.so": executable file not found`)
	s.files["/usr/bin/ld.so"] = program(machine)
	s.wantRefusal(t, "")
}

func TestRun_mountsOnlyVolumesThatBearASecondMount(t *testing.T) {
	type options = map[string]string
	for _, c := range []struct {
		driver  string
		options options
		tried   bool
	}{
		{"local", options{"type": "nfs", "device": ":/x"}, true},
		{"local", options{"type": "none", "o": "ro,bind", "device": "/x"}, true},
		{"local", options{"type": "ext4", "device": "/dev/sdb"}, false},
		{"local", nil, false}, // cannot fail
		{"ebs", options{"type": "nfs"}, false},
	} {
		s := newSetup()
		s.volume = volume.Volume{Driver: c.driver, Options: c.options}
		s.mountError = "error while mounting volume: no route to host"
		mountVolume(&s.c, "/data", "")
		s.wantRefusal(t, map[bool]string{true: "volume v at /data: " + s.mountError}[c.tried])
		if tried := len(s.mounted) > 0; tried != c.tried {
			t.Errorf("%s %v: mounted %v", c.driver, c.options, s.mounted)
		}
		for _, m := range s.mounted {
			if !m.ReadOnly || !m.VolumeOptions.NoCopy {
				t.Errorf("the mount %+v can change the volume", m)
			}
		}
	}
}

func TestRun_triesNoSubpathThatTheOldTaskCanCreate(t *testing.T) {
	for oldSubpath, want := range map[string]bool{"": false, "a": false, "a/old": true, "a/new": true} {
		s := newSetup()
		s.old = &newSetup().c
		mountVolume(s.old, "/data", oldSubpath)
		mountVolume(&s.c, "/data", "a/new")
		s.wantRefusal(t, "")
		tried := slices.ContainsFunc(s.mounted, func(m mount.Mount) bool { return m.VolumeOptions.Subpath != "" })
		if tried != want {
			t.Errorf("the old task has the subpath %q, and the new one was tried: %v", oldSubpath, tried)
		}
	}
}

func TestRun_passesIfAMountHasNoResult(t *testing.T) {
	for _, answer := range []string{"hang", "a fault of the archive API"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSetup()
			s.mountError = answer
			mountVolume(&s.c, "/data", "sub")
			s.wantRefusal(t, "")
		})
	}
}

func TestRun_readsAnImageOnce(t *testing.T) {
	s := newSetup()
	s.cache, s.c.Config.User = &preflight.Cache{}, "app"
	mountVolume(&s.c, "/data", "")
	s.wantRefusal(t, "")
	s.reads, s.created = 0, 0
	if s.wantRefusal(t, ""); s.reads > 0 || s.created > 0 {
		t.Errorf("the second check made %d probes and read %d files", s.created, s.reads)
	}
	s.c.Config.User = "other"
	s.wantRefusal(t, "unable to find user other")
	s.c.Config.User, s.c.Image = "", "another image"
	delete(s.files, "/usr/bin/app")
	s.wantRefusal(t, "executable file not found")
}

func TestRun_keepsNothingOfAContainerThatIsGone(t *testing.T) {
	s := newSetup()
	s.cache, s.gone, s.c.HostConfig.Runtime = &preflight.Cache{}, true, "other"
	mountVolume(&s.c, "/usr/data", "")
	s.wantRefusal(t, "")
	s.gone, s.c.HostConfig.Runtime = false, "runc"
	s.wantRefusal(t, "")
}
