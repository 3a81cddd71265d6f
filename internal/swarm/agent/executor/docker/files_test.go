//go:build linux

package docker_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
)

// memory returns a folder for files. It is on a disk if a tmpfs can be mounted, else in memory.
func memoryDir(t testing.TB) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "files")
	if os.Geteuid() != 0 {
		shm, err := os.MkdirTemp("/dev/shm", "files")
		if err != nil {
			t.Skipf("no folder in memory: %v", err)
		}
		dir = shm
	}
	t.Cleanup(func() {
		_ = unix.Unmount(dir, unix.MNT_DETACH) // if a tmpfs was mounted
		_ = os.RemoveAll(dir)
	})
	return dir
}

func TestPrepare_keepsFilesInMemoryAndBindsThem(t *testing.T) {
	dir := memoryDir(t)
	engine := newFake(t, "app:1")
	e := run(t, engine, func(c *docker.Config) { c.Files, c.PreferLocal = dir, true })
	given := task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
	uid, gid := strconv.Itoa(os.Geteuid()), strconv.Itoa(os.Getegid()) // other owners need root
	files := []executor.File{
		{Path: "/run/secrets/word", UID: uid, GID: gid, Mode: 0o440, Data: []byte("word")},
		{Path: "/etc/app", UID: uid, GID: gid, Mode: 0o444},
	}
	for range 2 { // the second call finds the files
		if err := e.Prepare(t.Context(), given, files); err != nil {
			t.Fatal(err)
		}
	}
	var request struct{ HostConfig container.HostConfig }
	if err := json.Unmarshal(engine.asked()[0].body, &request); err != nil {
		t.Fatal(err)
	}
	mounts := request.HostConfig.Mounts
	if len(mounts) != 2 || mounts[0].Target != "/run/secrets/word" || mounts[0].Type != "bind" || !mounts[0].ReadOnly {
		t.Fatalf("mounts %+v", mounts)
	}
	info, err := os.Stat(mounts[0].Source)
	if err != nil || info.Mode() != 0o440 {
		t.Errorf("secret: %v, %v", info, err)
	}
	if data, err := os.ReadFile(mounts[0].Source); string(data) != "word" {
		t.Errorf("content of the secret: %q, %v", data, err)
	}
	var system unix.Statfs_t
	if err := unix.Statfs(mounts[0].Source, &system); err != nil || system.Type != unix.TMPFS_MAGIC {
		t.Errorf("the secret's file system has type %x, %v", system.Type, err)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 || info.Sys().(*syscall.Stat_t).Uid != uint32(os.Geteuid()) {
		t.Errorf("folder: %v, %v", info, err)
	}
	if err := e.Remove(t.Context(), given); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("files remain after Remove: %v, %v", left, err)
	}
}

func TestPrepare_rejectsFilesWithInvalidOwners(t *testing.T) {
	dir := memoryDir(t)
	e := run(t, newFake(t), func(c *docker.Config) { c.Files = dir })
	err := e.Prepare(t.Context(), task("t1", &swarmv1.ContainerSpec{Image: "app:1"}), []executor.File{{Path: "/x", UID: "bob"}})
	if err == nil || err.Error() != `file /x: the owner "bob" is not a number` {
		t.Errorf("Prepare = %v", err)
	}
	err = e.Prepare(t.Context(), task("../t1", &swarmv1.ContainerSpec{Image: "app:1"}), []executor.File{{Path: "/x"}})
	if err == nil || !strings.Contains(err.Error(), "is not a valid task ID") {
		t.Errorf("Prepare = %v", err)
	}
}

// prepareFile prepares a task with one file, and returns the file's path on this machine.
func prepareFile(t *testing.T, engine *fake, given *swarmv1.Task, file executor.File) (string, error) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root sets owners and labels")
	}
	dir := memoryDir(t)
	e := run(t, engine, func(c *docker.Config) { c.Files, c.PreferLocal = dir, true })
	return filepath.Join(dir, "n1."+given.GetId(), "0"), e.Prepare(t.Context(), given, []executor.File{file})
}

func TestPrepare_mapsOwnersLikeTheEngine(t *testing.T) {
	const remapped = "/var/lib/docker/700123.800123"
	for _, test := range []struct{ name, security, root, run, uid, want string }{
		{"no remapping", "name=seccomp", remapped, "", "5", "5:6"},
		{"userns-remap", "name=userns", remapped, "", "5", "700128:800129"},
		{"the default owner", "name=userns", remapped, "", "", "700123:800129"},
		{"the machine's users", "name=userns", remapped, "--userns host", "5", "5:6"},
		{"an owner out of range", "name=userns", remapped, "", "65536", "use one below 65536"},
		{"an unknown mapping", "name=userns", "/var/lib/docker", "", "5", "is not named UID.GID"},
	} {
		t.Run(test.name, func(t *testing.T) {
			engine := newFake(t, "app:1")
			engine.Say("/info", map[string]any{"SecurityOptions": []string{test.security}, "DockerRootDir": test.root})
			given := task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
			if test.run != "" {
				given.ServiceAnnotations.Labels["skep.run"] = test.run
			}
			path, err := prepareFile(t, engine, given, executor.File{Path: "/x", UID: test.uid, GID: "6", Mode: 0o400})
			var stat unix.Stat_t
			if err == nil {
				err = unix.Stat(path, &stat)
			}
			got := fmt.Sprintf("%d:%d", stat.Uid, stat.Gid)
			if got != test.want && (err == nil || !strings.HasSuffix(err.Error(), test.want)) {
				t.Errorf("got the owner %s and the error %v, want %s", got, err, test.want)
			}
		})
	}
}

func TestPrepare_givesFilesTheSELinuxLabelOfTheirContainer(t *testing.T) {
	const label = "system_u:object_r:container_file_t:s0:c1,c2"
	engine := newFake(t, "app:1")
	engine.Say("/containers/{id}/json", map[string]any{"MountLabel": label})
	given := task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
	path, err := prepareFile(t, engine, given, executor.File{Path: "/x", UID: "5", Mode: 0o400})
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("this kernel stores no labels: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 256)
	n, err := unix.Getxattr(path, "security.selinux", got)
	if err != nil || strings.TrimRight(string(got[:n]), "\x00") != label {
		t.Errorf("got the label %q, %v; want %q", got[:max(n, 0)], err, label)
	}
}

func TestPrepare_asksForTheMappingOfOwnersOnceForEachRunOfTheEngine(t *testing.T) {
	dir := memoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		engine := newFake(t, "app:1")
		e := run(t, engine, func(c *docker.Config) { c.Files, c.PreferLocal = dir, true })
		file := executor.File{Path: "/x", UID: fmt.Sprint(os.Geteuid()), GID: fmt.Sprint(os.Getegid())}
		prepare := func(id string) error {
			time.Sleep(time.Second) // the stream of events opens
			return e.Prepare(t.Context(), task(id, &swarmv1.ContainerSpec{Image: "app:1"}), []executor.File{file})
		}
		if err := errors.Join(prepare("t1"), prepare("t2")); err != nil || len(engine.Requests("GET /info")) != 1 {
			t.Errorf("got the requests %v and the error %v, want one request", engine.Requests("GET /info"), err)
		}
		engine.Say("/info", map[string]any{"SecurityOptions": []string{"name=userns"}, "DockerRootDir": "/other"})
		engine.Cut()
		if err := prepare("t3"); err == nil || !strings.Contains(err.Error(), "userns-remap") {
			t.Errorf("Prepare = %v after a restart of the engine with userns-remap", err)
		}
	})
}
