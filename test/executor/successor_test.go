//go:build linux

package executor_test

import (
	"archive/tar"
	"bytes"
	"debug/elf"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// importRelease gives the engine an image with users, links, scripts and a program for another processor.
func importRelease(t *testing.T, s *testEngine, name string) {
	program, err := os.ReadFile(s.tiny)
	must(t, err)
	foreign := bytes.Clone(program[:4096])
	binary.NativeEndian.PutUint16(foreign[18:], uint16(elf.EM_VAX)) // for which no machine has an emulator
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	for name, content := range map[string]string{
		"usr/bin/tiny": string(program), "usr/bin/foreign": string(foreign),
		"usr/bin/script": "#!/bin/tiny write\n", // overwrites itself, and succeeds
		"usr/bin/dos":    "#!/bin/tiny\r\n", "etc/passwd": "app:x:7:7::/:/bin/tiny\n",
		"etc/group": "staff:x:8:\n", "srv/file": "",
	} {
		header := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}
		if strings.HasPrefix(name, "usr/") {
			header.Mode = 0o755
		}
		must(t, w.WriteHeader(header))
		_, err := io.WriteString(w, content)
		must(t, err)
	}
	for name, target := range map[string]string{"bin": "usr/bin", "current": "/opt/tools"} {
		must(t, w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target}))
	}
	must(t, w.Close())
	source := client.ImageImportSource{Source: &layer, SourceName: "-"}
	options := client.ImageImportOptions{Changes: []string{"VOLUME /cache"}}
	progress, err := s.engine.ImageImport(timeoutContext(t), source, name, options)
	must(t, err)
	_, err = io.Copy(io.Discard, progress)
	must(t, err)
	must(t, progress.Close())
}

// Each case is also started, so that the engine confirms the verdict.
func TestPrepare_refusesOnlySuccessorsThatCannotStart(t *testing.T) {
	s := newTestEngine(t)
	e, _ := s.executor(t)
	importRelease(t, s, "release:1")
	image, err := s.engine.ImageInspect(timeoutContext(t), "release:1")
	must(t, err)
	host := filepath.Join(s.lab.Dir(), "shared")
	must(t, os.MkdirAll(filepath.Join(host, "sub"), 0o755))
	program, err := os.ReadFile(s.tiny)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(host, "tool"), program, 0o755))

	type mounts = []*swarmv1.Mount
	bind := func(source, target string) *swarmv1.Mount {
		return &swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: source, Target: target}
	}
	volume := func(name, target, subpath string, options ...string) *swarmv1.Mount {
		driver := &swarmv1.Driver{Options: map[string]string{}}
		for _, option := range options {
			key, value, _ := strings.Cut(option, "=")
			driver.Options[key] = value
		}
		return &swarmv1.Mount{
			Type: swarmv1.Mount_VOLUME, Source: name, Target: target,
			VolumeOptions: &swarmv1.Mount_VolumeOptions{Subpath: subpath, DriverConfig: driver},
		}
	}
	onHost := []string{"type=none", "o=bind", "device=" + host}
	logs := func(driver, key, value string) *swarmv1.Driver {
		return &swarmv1.Driver{Name: driver, Options: map[string]string{key: value}}
	}
	old := task("web", "sleep")
	old.Spec.GetContainer().Mounts = mounts{volume("live", "/data", "", onHost...)}
	run(t, e, old)

	for _, c := range []struct {
		name, command, user, dir string
		groups                   []string
		mounts                   mounts
		secret                   string
		logs                     *swarmv1.Driver
		refusal                  string
		late                     bool // Prepare passes, and the start fails
	}{
		{name: "a user and groups", user: "app:staff", groups: []string{"staff", "99"}},
		{name: "numbers", user: "1234:1234"},
		{name: "a script", command: "script"},
		{name: "a relative command", command: "../bin/tiny", dir: "/new"},
		{name: "a link into a mount", command: "/current/tool", mounts: mounts{bind(host, "/opt/tools")}},
		{name: "a mount behind a link", command: "/usr/bin/x", mounts: mounts{bind(host+"/tool", "/bin/x")}},
		{name: "usual mounts", secret: "/run/secrets/key", logs: logs("json-file", "max-size", "1m"), mounts: mounts{
			volume("live", "/data", "", onHost...), volume("plain", "/plain", ""), volume("", "/anonymous", ""),
			bind(host, "/host"), bind("/", "/srv"), {Type: swarmv1.Mount_TMPFS, Target: "/tmp"},
			volume("", "/memory", "", "type=tmpfs", "device=tmpfs"),
		}},
		{name: "a config over a file", secret: "/srv/file"},
		{name: "a nested mount", secret: "/data/nested", mounts: mounts{volume("live", "/data", "", onHost...)}},
		{name: "a subpath", mounts: mounts{volume("other", "/data", "sub", onHost...)}},
		{name: "a subpath that the old task can create", mounts: mounts{volume("live", "/data", "later")}, late: true},

		{name: "another processor", command: "foreign", refusal: "exec format error"},
		{name: "a missing command", command: "none", refusal: `"none": executable file not found in $PATH`},
		{name: "a command that is no program", command: "/srv/file", refusal: "/srv/file is not executable"},
		{name: "a missing interpreter", command: "dos", refusal: `"/bin/tiny\r"`},
		{name: "a missing user", user: "none", secret: "/key", refusal: "unable to find user none"},
		{name: "a missing group", user: "7:none", refusal: "unable to find group none"},
		{name: "a missing further group", groups: []string{"none"}, refusal: "unable to find group none"},
		{name: "a missing device", refusal: "no such file or directory",
			mounts: mounts{volume("device", "/data", "", "type=none", "o=bind", "device=/missing")}},
		{name: "bad options of a tmpfs", refusal: "invalid argument",
			mounts: mounts{volume("tmpfs", "/data", "", "type=tmpfs", "device=tmpfs", "o=size=much")}},
		{name: "an export that cannot be mounted", refusal: "unable to mount the volume nfs at /data",
			mounts: mounts{volume("nfs", "/data", "", "type=nfs", "device=:/x", "o=addr=127.0.0.1,vers=4")}},
		{name: "a missing subpath", mounts: mounts{volume("plain", "/data", "none")}, refusal: "cannot access path"},
		{name: "a file on a directory", mounts: mounts{bind(host+"/tool", "/srv")}, refusal: "mount a file at /srv"},
		{name: "a secret on a directory", secret: "/srv", refusal: "mount a file at /srv"},
		{name: "a directory on a file", mounts: mounts{bind(host, "/srv/file")}, refusal: "mount a directory at"},
		{name: "a bad log option", logs: logs("json-file", "max-size", "much"), refusal: "logging driver json-file"},
		{name: "no log server", logs: logs("syslog", "syslog-address", "tcp://127.0.0.1:1"), refusal: "refused"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := timeoutContext(t)
			if strings.Contains(c.name, "subpath") && versions.LessThan(s.engine.ClientVersion(), "1.45") {
				t.Skip("the engine has no subpaths")
			}
			next := task("web", "exit", "0", "0s")
			next.DesiredState, next.Spec.LogDriver = swarmv1.TaskState_READY, c.logs
			extension.SetNotes(next, extension.TaskNotes{Succeeds: old.GetId()})
			spec := next.Spec.GetContainer()
			spec.Image, spec.User, spec.Groups, spec.Dir, spec.Mounts = image.ID, c.user, c.groups, c.dir, c.mounts
			if c.command != "" {
				spec.Command[0] = c.command
			}
			var files []executor.File
			if c.secret != "" {
				files = []executor.File{{Path: c.secret, Mode: 0o444}}
			}
			before, err := os.ReadDir(host)
			must(t, err)
			err = e.Prepare(ctx, next, files)
			defer remove(t, e, next)
			if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
				t.Errorf("Prepare = %v, want %q", err, c.refusal)
			}
			if after, _ := os.ReadDir(host); len(after) != len(before) {
				t.Errorf("the old task's volume has changed from %v to %v", before, after)
			}
			if all := s.containers(t); len(all) != 2 {
				t.Errorf("the containers are %v, want those of two tasks", all)
			}
			if err = startError(e.Start(ctx, next)); err == nil {
				err = e.Wait(ctx, next)
			}
			if fails := c.refusal != "" || c.late; (err != nil) != fails {
				t.Errorf("the task has ended with %v, and should fail: %v", err, fails)
			}
		})
	}
	remove(t, e, old)
	for _, name := range []string{"live", "plain", "device"} { // fails if a check has left it mounted
		_, err := s.engine.VolumeRemove(timeoutContext(t), name, client.VolumeRemoveOptions{})
		must(t, err)
	}
}
