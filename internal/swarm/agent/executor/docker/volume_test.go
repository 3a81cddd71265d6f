package docker_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/testing/enginetest"
)

func taskWithVolume(driver *swarmv1.Driver) *swarmv1.Task {
	return task("t1", &swarmv1.ContainerSpec{Image: "busybox:latest", Mounts: []*swarmv1.Mount{{
		Type: swarmv1.Mount_VOLUME, Source: "data", Target: "/data",
		VolumeOptions: &swarmv1.Mount_VolumeOptions{DriverConfig: driver},
	}}})
}

// mountedVolume returns the volume of the container that was created, or "".
func (f *fake) mountedVolume(t *testing.T) string {
	t.Helper()
	for _, r := range f.asked() {
		if !strings.Contains(r.request, "/containers/create") {
			continue
		}
		var body struct {
			HostConfig struct{ Mounts []struct{ Source string } }
		}
		if err := json.Unmarshal(r.body, &body); err != nil {
			t.Fatal(err)
		}
		return body.HostConfig.Mounts[0].Source
	}
	return ""
}

func TestPrepare_failsIfAVolumeWithDataIsGone(t *testing.T) {
	engine := newFake(t, "busybox:latest")
	e, db := run(t, engine), taskWithVolume(nil)
	extension.SetNotes(db, extension.TaskNotes{ExistingVolumes: "data"})
	err := e.Prepare(t.Context(), db, nil)
	if err == nil || !strings.Contains(err.Error(), "is gone or was replaced") {
		t.Fatalf("got the error %v", err)
	}
	if extension.CauseOf(&swarmv1.TaskStatus{Err: err.Error()}).GetKind() != swarmv1.Cause_MOUNT_FAILED || engine.mountedVolume(t) != "" {
		t.Errorf("the error %q has another cause, or a container was created", err)
	}
	engine.AddVolume(enginetest.Volume{Name: "data"})
	if err := e.Prepare(t.Context(), db, nil); err != nil {
		t.Errorf("with the volume: %v", err)
	}
}

func TestStart_failsIfAVolumeIsGoneSinceThePreparation(t *testing.T) {
	engine := newFake(t, "busybox:latest")
	engine.AddVolume(enginetest.Volume{Name: "data"})
	e, db := run(t, engine), taskWithVolume(nil)
	extension.SetNotes(db, extension.TaskNotes{Homes: extension.Tokens("").With("data", "a")})
	if err := e.Prepare(t.Context(), db, nil); err != nil {
		t.Fatalf("with an engine on another machine, the name must do: %v", err)
	}
	engine.RemoveVolume("data")
	if _, err := e.Start(t.Context(), db); err == nil || !strings.Contains(err.Error(), "see skep volume ls") {
		t.Errorf("got the error %v", err)
	}
}

func TestPrepare_neverIgnoresDriverOptions(t *testing.T) {
	type options = map[string]string
	type volumes = []enginetest.Volume
	before := options{"type": "cifs", "device": "//a/x", "o": "password=secret1"}
	after := options{"type": "cifs", "device": "//a/x", "o": "password=secret2"}
	tmpfs := options{"type": "tmpfs", "device": "tmpfs"}
	substitute := func(o options) string { return volumespec.Driver{Options: o}.Substitute("data") }
	empty, full := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(full, "rows"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		existing      volumes
		driver        string
		options       options
		want, refusal string
	}{
		"a new volume":     {options: after, want: "data"},
		"the same options": {existing: volumes{{DriverOpts: after}}, options: after, want: "data"},
		"no options":       {existing: volumes{{DriverOpts: before}}, driver: "local", want: "data"},
		"another password": {existing: volumes{{DriverOpts: before}}, options: after, want: substitute(after)},
		"an empty volume":  {existing: volumes{{Mountpoint: empty}}, options: after, want: substitute(after)},
		"a shared tmpfs": {
			existing: volumes{{Name: substitute(tmpfs), DriverOpts: tmpfs}}, options: tmpfs, want: substitute(tmpfs),
		},
		"a volume with data": {existing: volumes{{Mountpoint: full}}, options: after, refusal: "(device, o, type)"},
		"an unreadable volume": {
			existing: volumes{{Mountpoint: filepath.Join(empty, "none")}}, options: after, refusal: "(device, o, type)",
		},
		"a plugin's volume": {
			existing: volumes{{Driver: "smb", DriverOpts: before}}, driver: "smb", options: after,
			refusal: "options (o)",
		},
		"another driver": {existing: volumes{{DriverOpts: before}}, driver: "smb", refusal: "local instead of smb"},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newFake(t, "busybox:latest")
			for _, v := range row.existing {
				if v.Name == "" {
					v.Name = "data"
				}
				engine.AddVolume(v)
			}
			asking := taskWithVolume(&swarmv1.Driver{Name: row.driver, Options: row.options})
			refusal := ""
			if err := run(t, engine).Prepare(t.Context(), asking, nil); err != nil {
				refusal = err.Error()
			}
			if got := engine.mountedVolume(t); got != row.want {
				t.Errorf("the task mounts %q, want %q; error: %s", got, row.want, refusal)
			}
			if !strings.Contains(refusal, row.refusal) || strings.Contains(refusal, "secret") {
				t.Errorf("got the error %q, want %q and no password", refusal, row.refusal)
			}
		})
	}
}

func TestRemove_removesOnlySubstitutes(t *testing.T) {
	engine, ended := newFake(t), taskWithVolume(nil)
	var mounts []map[string]string
	for _, name := range []string{"data", volumespec.Driver{}.Substitute("share")} {
		engine.AddVolume(enginetest.Volume{Name: name})
		mounts = append(mounts, map[string]string{"Type": "volume", "Name": name})
	}
	engine.AddContainer(enginetest.Container{
		Name: swarmv1.TaskName(ended), Labels: map[string]string{skeplabel.Task: ended.GetId()}, Mounts: mounts,
	})
	if err := run(t, engine).Remove(t.Context(), ended); err != nil {
		t.Fatal(err)
	}
	if left := engine.Volumes(); len(left) != 1 || left["data"].Name == "" {
		t.Errorf("the volumes %v are left, want only data", left)
	}
}

func TestNotice_namesAVolumeOfTheImageThatHasNoMount(t *testing.T) {
	for _, row := range []struct {
		target      string
		isJob, want bool
	}{{"/data", false, false}, {"/db", false, true}, {"/db", true, false}, {"/data/db", true, true}} {
		engine, db := newFake(t), taskWithVolume(nil)
		if row.isJob {
			db.JobIteration = &swarmv1.Version{}
		}
		engine.AddContainer(enginetest.Container{
			Name: swarmv1.TaskName(db), Labels: map[string]string{skeplabel.Task: db.GetId()},
			Mounts: []map[string]string{{"Type": "volume", "Destination": row.target}},
		})
		if got, err := run(t, engine).Notice(t.Context(), db); extension.CauseOf(&swarmv1.TaskStatus{Err: got}).GetDataNotice() != row.want || err != nil {
			t.Errorf("%+v: got %q, %v", row, got, err)
		}
	}
}
